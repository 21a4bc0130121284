package gateway

import (
	"errors"
	"net/http"

	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/checkerr"
	"github.com/stint-dev/stint/server/internal/verdict"
)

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
	var code checkerr.Code
	if e, ok := errors.AsType[*ask.Error](cause); ok {
		code = e.Code()
	}
	b := verdict.NewBody(&d, code)
	for i := range b.Limits {
		if granted != nil {
			b.Limits[i].Granted = granted[i]
		} else if d.Allowed {
			b.Limits[i].Granted = limits[i].Cost
		}
	}
	h.setFields(w.Header(), &d)
	if d.Allowed {
		respond(w, &b)
		return
	}
	w.WriteHeader(d.Status())
	_, _ = w.Write(b.Problem(&d))
}
