// Package answer renders a decision as an HTTP response: the status, the RateLimit and Retry-After headers, and the
// problem details of a denial.
//
// Applications may import it, for the types in the options of package httplimit or to write middleware of their own.
// It decides nothing, so the gateway endpoints, Envoy's service and the Go middleware all respond alike.
package answer

import (
	"net/http"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Never is the wait of a request that costs more than the whole limit, or than is left of a prepaid balance.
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

	Lifetime bool // a lifetime quota, or a balance that the next period does not refill; its Quota may be 0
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

// Status is 200 if the request may pass. Otherwise it is 429 Too Many Requests, or 503 Service Unavailable if
// the caller has not sent too many.
func (d *Decision) Status() int {
	if d.Allowed {
		return http.StatusOK
	}
	return d.denialKind().status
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
