// Package answer renders a decision as an HTTP response: the status, the RateLimit and Retry-After headers, and the
// problem details of a denial.
//
// Applications may import it, for the types in the options of package httplimit or to write middleware of their own.
// It decides nothing, so the gateway endpoints, Envoy's service and the Go middleware all respond alike.
package answer

import (
	"cmp"
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Never is the wait of a request that costs more than the whole limit.
const Never time.Duration = -1

// Limit is the decision under one policy.
type Limit struct {
	Name      string        // of the policy, for the caller
	Quota     int64         // units allowed in each Window
	Window    time.Duration // 0: unknown, or the limit has none
	Unit      policy.Unit   // what Quota counts
	Allowed   bool
	Remaining int64
	Wait      time.Duration // until the same request can pass, or Never; if it is allowed, the delay of a leaky bucket
	Reset     time.Duration // until the whole quota is there again
	Reason    string        // as in the reply of LIMIT: ok, quota, banned, open …
	Shadow    bool          // it refuses nobody, and callers do not hear of it

	Rate  limit.Rate    // sustained rate; zero: unknown, or the limit has none
	Next  time.Duration // until more than Remaining is available to an allowed caller; 0: at Reset
	Leaky bool          // a leaky bucket: an allowed request is to be held for Wait
}

// Decision is the decision on one request, under all its limits.
type Decision struct {
	Allowed bool
	Wait    time.Duration // until the same request can pass, or Never; 0 if it is allowed
	Limits  []Limit       // none: no limit applies to this request
}

// DelayField is the header that has Delay, in milliseconds.
const DelayField = "X-Ratelimit-Delay-Ms"

// Delay returns how long to hold an allowed request: the longest delay of its leaky buckets. ok is false if it
// has none, or is refused.
func (d *Decision) Delay() (delay time.Duration, ok bool) {
	for i := range d.Limits {
		if l := &d.Limits[i]; d.Allowed && l.Allowed && l.Leaky && !l.Shadow {
			delay, ok = max(delay, l.Wait), true
		}
	}
	return delay, ok
}

// refusal is a kind of refusal, a problem type of draft-ietf-httpapi-ratelimit-headers.
type refusal struct {
	kind, title string
	status      int
	detail      string // comes before the sentence that says when to try again
}

var (
	quota   = refusal{"quota-exceeded", "Too many requests", http.StatusTooManyRequests, "You have reached your limit."}
	costly  = refusal{"quota-exceeded", "Too large a request", http.StatusTooManyRequests, "This request alone costs more than the whole limit."}
	banned  = refusal{"abnormal-usage-detected", "Blocked for a while", http.StatusTooManyRequests, "You were refused too often and are blocked for a while."}
	blocked = refusal{"abnormal-usage-detected", "Blocked", http.StatusTooManyRequests, "You are blocked."}
	reduced = refusal{"temporary-reduced-capacity", "Temporarily reduced capacity", http.StatusServiceUnavailable, "The service allows fewer requests than usual at the moment."}
	down    = refusal{"temporary-reduced-capacity", "Service unavailable", http.StatusServiceUnavailable, "The service cannot check your limit at the moment."}
)

// refusal returns why the request is refused: the reason of the limit with the longest wait.
func (d *Decision) refusal() refusal {
	limits := d.told(make([]Limit, 0, usual))
	if len(limits) == 0 {
		return down
	}
	first := &limits[0]
	switch {
	case first.Allowed, first.Reason == "closed": // nothing was decided
		return down
	case first.Reason == "reduced":
		return reduced
	case first.Reason == "blocked":
		return blocked
	case d.Wait == Never:
		return costly
	case first.Reason == "banned":
		return banned
	}
	return quota
}

// usual is how many limits of a request are sorted on the stack.
const usual = 4

// told returns the limits that callers may hear of, the most urgent first. They are written to room if they fit.
func (d *Decision) told(room []Limit) []Limit {
	limits := d.named(room)
	slices.SortStableFunc(limits, byUrgency)
	return limits
}

// byUrgency sorts limits by what a caller must know first: limits that refuse, with the longest wait first,
// then limits that allow, with the smallest remaining share first. Of those that this request has spent, the one that
// will deny the next request for longest is first.
func byUrgency(a, b Limit) int {
	if a.Allowed && b.Allowed && a.Remaining <= 0 && b.Remaining <= 0 {
		return cmp.Compare(b.seconds(), a.seconds())
	}
	return cmp.Compare(a.urgency(), b.urgency())
}

func (l *Limit) urgency() float64 {
	switch {
	case l.Allowed:
		return float64(max(0, l.Remaining)) / float64(max(1, l.Quota))
	case l.Wait == Never:
		return math.Inf(-1)
	}
	return -1 - float64(l.Wait)
}

// Status is 200 if the request may pass. Otherwise it is 429 Too Many Requests, or 503 Service Unavailable if
// the caller has not sent too many.
func (d *Decision) Status() int {
	if d.Allowed {
		return http.StatusOK
	}
	return d.refusal().status
}

// Mode is the failure mode that answered: open, closed or local. It is empty if there was a decision.
func (d *Decision) Mode() string {
	for i := range d.Limits {
		switch r := d.Limits[i].Reason; r {
		case "open", "closed", "local":
			if d.Allowed || !d.Limits[i].Allowed { // a limit that fails open does not explain a refusal
				return r
			}
		}
	}
	return ""
}

// problem is a problem document of RFC 9457.
type problem struct {
	Type     string   `json:"type"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Detail   string   `json:"detail"`
	Violated []string `json:"violated-policies,omitempty"`
}

// Problem returns the body for a refused request, of type application/problem+json. status is the one that
// the caller gets.
func (d *Decision) Problem(status int) []byte {
	why := d.refusal()
	p := problem{
		Type:   "https://iana.org/assignments/http-problem-types#" + why.kind,
		Title:  why.title,
		Status: status,
		Detail: why.detail + " " + when(d.Wait),
	}
	for _, l := range d.named(make([]Limit, 0, usual)) {
		if !l.Allowed && len(p.Violated) < most {
			p.Violated = append(p.Violated, l.Name)
		}
	}
	text, _ := json.Marshal(&p) // strings and a number
	return append(text, '\n')
}
