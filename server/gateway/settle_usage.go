package gateway

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/stint-dev/stint/server/internal/check"
)

// serveSettle answers POST /v1/settle.
func (h *Handler) serveSettle(w http.ResponseWriter, r *http.Request) {
	limits, t, ok := h.readBody(w, r, true)
	if !ok {
		return
	}
	known, err := h.Asker.Settle(limits, t.ID)
	if err != nil {
		h.Asker.Errors.Request(h.Log, err, "http", r.RemoteAddr)
		writeAskError(w, err)
		return
	}
	type entry struct {
		Policy  string `json:"policy"`
		Settled bool   `json:"settled"`
	}
	entries := make([]entry, len(limits))
	for i := range limits {
		entries[i] = entry{string(check.PolicyName(limits[i].Policy)), known[i]}
	}
	writeJSON(w, struct {
		Settled bool    `json:"settled"`
		Limits  []entry `json:"limits"`
	}{!slices.Contains(known, false), entries})
}

// period is the JSON form of one row of the reply to USAGE.
type period struct {
	Period    string `json:"period"`
	StartMs   int64  `json:"start_ms"`
	EndMs     int64  `json:"end_ms"`
	Used      int64  `json:"used"`
	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	Exempt    int64  `json:"exempt"`
	Granted   *int64 `json:"granted,omitempty"`
	Overage   *int64 `json:"overage,omitempty"`
	Settled   *int64 `json:"settled,omitempty"`
	Kept      *int64 `json:"kept,omitempty"`
}

// serveUsage serves GET /v1/usage?policy=P&key=K. Its errors are not counted as check errors.
func (h *Handler) serveUsage(w http.ResponseWriter, r *http.Request) {
	if !allowMethods(w, r, http.MethodGet, http.MethodHead) {
		return
	}
	if h.mayBeFromWebPage(r) {
		reject(w, http.StatusForbidden, webPageRejectedDetail)
		return
	}
	// Reject extra parameters. If an application fails to escape a key, the key could inject a second key= that
	// names another customer.
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil || len(query) != 2 || len(query["policy"]) != 1 || len(query["key"]) != 1 {
		reject(w, http.StatusBadRequest, "Want one policy, one key and nothing else, percent-encoded, like /v1/usage?policy=budget&key=acme.")
		return
	}
	u := struct {
		Policy  string   `json:"policy"`
		Key     string   `json:"key"`
		Periods []period `json:"periods"`
	}{Policy: query.Get("policy"), Key: query.Get("key")}
	periods, err := h.Asker.Periods(u.Policy, u.Key)
	if err != nil {
		writeAskError(w, err)
		return
	}
	for _, p := range periods {
		u.Periods = append(u.Periods, period(p))
	}
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, &u)
}
