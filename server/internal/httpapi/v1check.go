package httpapi

import (
	"errors"
	"net/http"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// serveV1Check answers POST /v1/check.
func (h *Handler) serveV1Check(w http.ResponseWriter, r *http.Request) {
	limits, t, ok := h.readBody(w, r, false)
	if !ok {
		return
	}
	d, granted, cause := h.Asker.Check(limits, t)
	if h.handleCheckError(w, r, cause, t) {
		return
	}
	var code check.Code
	if e, ok := errors.AsType[*dispatch.Error](cause); ok {
		code = e.Code()
	}
	if granted == nil && d.Allowed {
		granted = make([]int64, len(limits))
		for i := range limits {
			granted[i] = limits[i].Cost
		}
	}
	res := responses.Get().(*response)
	defer responses.Put(res)
	h.setDecisionHeaders(w.Header(), &d, res)
	if d.Allowed {
		w.Header().Set("Content-Type", "application/json")
	}
	res.body = res.AppendBody(res.body[:0], &d, code, granted)
	w.WriteHeader(d.Status())
	_, _ = w.Write(res.body) // an error only means that the client has disconnected
}
