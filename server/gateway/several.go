package gateway

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/stint-dev/stint/server/ask"
)

// question is the body of POST /v1/check.
type question struct {
	Checks []struct {
		Policy string `json:"policy"`
		Key    string `json:"key"`
		Cost   *int64 `json:"cost"`  // nil: 1
		Lease  string `json:"lease"` // ID of the lease, for policies that limit concurrency
	} `json:"checks"`
}

// state describes a limit that has allowed the request.
type state struct {
	Policy    string `json:"policy"`
	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	ResetMs   int64  `json:"reset_ms"`
}

// several answers POST /v1/check: either all limits allow the request, or nothing is taken from any.
func (h *Handler) several(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", "POST")
		refuse(w, http.StatusMethodNotAllowed, "Want POST.")
		return
	}
	if h.fromPage(r) {
		refuse(w, http.StatusForbidden, forPrograms)
		return
	}
	var q question
	body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody))
	body.DisallowUnknownFields()
	err := body.Decode(&q)
	if err == nil {
		if _, more := body.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("something follows the object")
		}
	}
	if err != nil || len(q.Checks) == 0 {
		detail := `Want {"checks": [{"policy": "api", "key": "alice", "cost": 1}]}`
		if err != nil {
			detail += ": " + err.Error()
		}
		h.malformed(w, r, detail)
		return
	}
	limits := make([]ask.Limit, len(q.Checks))
	for i, c := range q.Checks {
		limits[i] = ask.Limit{Policy: []byte(c.Policy), Key: []byte(c.Key), Cost: 1}
		if c.Lease != "" {
			limits[i].Lease = []byte(c.Lease)
		}
		if c.Cost != nil {
			limits[i].Cost = *c.Cost
		}
	}
	d, ok := h.decide(w, r, limits...)
	if !ok {
		return
	}
	allowed := struct {
		Allowed bool    `json:"allowed"`
		DelayMs *int64  `json:"delay_ms,omitempty"` // only with a leaky bucket
		Limits  []state `json:"limits"`
	}{Allowed: true, Limits: make([]state, len(d.Limits))}
	if delay, ok := d.Delay(); ok {
		ms := delay.Milliseconds()
		allowed.DelayMs = &ms
	}
	for i, l := range d.Limits {
		allowed.Limits[i] = state{l.Name, l.Quota, l.Remaining, l.Reset.Milliseconds()}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(&allowed) // if the client has gone, it needs no answer
}
