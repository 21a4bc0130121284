package httpapi

import (
	"encoding/json"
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
	result := settleResult{Settled: !slices.Contains(known, false)}
	costIsLost := false
	for i := range limits {
		result.Limits = append(result.Limits, settledLimit{string(check.PolicyName(limits[i].Policy)), known[i]})
		costIsLost = costIsLost || (!known[i] && limits[i].Cost > 0)
	}
	if costIsLost {
		rejectUnknownID(w, result)
		return
	}
	writeJSON(w, result)
}

type settleResult struct {
	Settled bool           `json:"settled"`
	Limits  []settledLimit `json:"limits"`
}

type settledLimit struct {
	Policy  string `json:"policy"`
	Settled bool   `json:"settled"`
}

// rejectUnknownID responds to a final cost that has not reached the bill. The status is not 404, which would
// suggest a wrong path.
func rejectUnknownID(w http.ResponseWriter, result settleResult) {
	const detail = "A limit does not know this ID, so its final cost is not charged. Either the ttl has passed, or a failure mode has decided the check. " +
		"The other limits are settled."
	text, _ := json.Marshal(struct { // cannot fail: only strings, numbers and booleans
		problem
		settleResult
	}{newProblem(http.StatusConflict, check.CodeUnknownID, detail), result})
	sendProblem(w, http.StatusConflict, text)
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
