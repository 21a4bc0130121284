package engine

import (
	"github.com/stint-dev/stint/engine/limit"
)

// Window decides a request for cost units from a window that allows l.Limit units per l.Period. kind must be
// KindFixed, KindSliding or KindLog. The limit must have passed Check, and cost must be within 0 …
// limit.MaxUnits.
//
// Errors: ErrWrongType, ErrOOM, ErrKey, ErrKind. After an error nothing has changed.
func (tx *Tx) Window(kind limit.Kind, key []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error) {
	if kind != limit.KindFixed && kind != limit.KindSliding && kind != limit.KindLog {
		return limit.Result{}, ErrKind
	}
	return tx.decide(key, &request{Request: limit.Request{Kind: kind, Limit: l.Params(), Admit: l.Limit, Cost: cost, Mode: m}})
}
