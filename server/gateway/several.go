package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/checkerr"
)

// checked is the response of /v1/check. A denial has these members in its problem document.
type checked struct {
	Allowed bool          `json:"allowed"`
	DelayMs *int64        `json:"delay_ms,omitempty"` // only with a leaky bucket
	Code    checkerr.Code `json:"code,omitempty"`     // only if a limit was not decided
	Limits  []state       `json:"limits"`
}

// state describes one limit after a check.
type state struct {
	Policy    string `json:"policy"`
	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	ResetMs   int64  `json:"reset_ms"`
	Granted   int64  `json:"granted"`
	Reason    string `json:"reason"`
}

// several answers POST /v1/check.
func (h *Handler) several(w http.ResponseWriter, r *http.Request) {
	limits, t, ok := h.readBody(w, r, false)
	if !ok {
		return
	}
	d, granted, cause := h.Asker.Check(limits, t)
	if h.rejected(w, r, cause, t) {
		return
	}
	c := checked{Allowed: d.Allowed, Limits: make([]state, len(d.Limits))}
	if delay, ok := d.Delay(); ok {
		c.DelayMs = new(delay.Milliseconds())
	}
	if e, ok := errors.AsType[*ask.Error](cause); ok {
		c.Code = e.Code()
	} else if d.Mode() != "" {
		c.Code = checkerr.Unavailable
	}
	for i, l := range d.Limits {
		c.Limits[i] = state{l.Name, l.Quota, l.Remaining, millis(l.Reset), 0, l.Reason}
		if granted != nil {
			c.Limits[i].Granted = granted[i]
		} else if d.Allowed {
			c.Limits[i].Granted = limits[i].Cost
		}
	}
	if h.setFields(w.Header(), &d); d.Allowed {
		respond(w, &c)
		return
	}
	members, _ := json.Marshal(&c) // strings and numbers
	members[0] = ','
	w.WriteHeader(d.Status())
	_, _ = w.Write(slices.Concat(bytes.TrimSuffix(d.Problem(d.Status()), []byte("}\n")), members, []byte("\n")))
}

// millis is −1 for never.
func millis(d time.Duration) int64 {
	if d == answer.Never {
		return -1
	}
	return d.Milliseconds()
}
