package httplimit

import (
	"net/http"

	"github.com/stint-dev/stint/server/answer"
)

// Decision has Allowed, the Wait until a denied request can pass, and for each policy one of Limits with
// Name, Remaining and Reason. Its method Mode returns open, closed or local if the server did not decide.
type Decision = answer.Decision

// Option changes what New does by default.
type Option func(*middleware)

// And adds a policy. A request passes if all policies allow it. If one denies, nothing is taken from any.
func And(policy string, key Key) Option {
	return func(m *middleware) { m.addLimit(policy, key, false) }
}

// AndRunning adds a policy of concurrency, which limits how many requests run at a time.
func AndRunning(policy string, key Key) Option {
	return func(m *middleware) { m.addLimit(policy, key, true) }
}

// Cost says how many units a request takes, which is 1 without this option. From a policy of AndRunning it
// always takes 1.
func Cost(cost func(*http.Request) int64) Option { return func(m *middleware) { m.cost = cost } }

// Skip says which requests are not limited, such as health checks.
func Skip(skip func(*http.Request) bool) Option { return func(m *middleware) { m.skip = skip } }

// Refund gives back what a request has taken if the function says so for the status of its response. A refund is
// sent once, and logged by log/slog if that fails. For costs that you bill, use client.Client.Reserve in the handler.
// Where layers share a counter, the highest cost of those that do not refund stays charged.
func Refund(refund func(status int) bool) Option { return func(m *middleware) { m.refund = refund } }

// The header fields that tell callers about their limits, besides Retry-After.
const (
	RateLimit       = answer.RateLimit       // RateLimit and RateLimit-Policy, as draft 11 of the IETF has them
	RateLimitDraft6 = answer.RateLimitDraft6 // RateLimit-Limit, -Remaining and -Reset, of draft 6 and before
	RateLimitDraft7 = answer.RateLimitDraft7 // the former name of RateLimitDraft6
	XRateLimit      = answer.XRateLimit      // X-RateLimit-Limit, -Remaining and -Reset, which is in seconds
	XRateLimitEpoch = answer.XRateLimitEpoch // the same, but -Reset is a Unix time
	RetryAfterMs    = answer.RetryAfterMs    // retry-after-ms beside Retry-After, which some SDKs prefer
)

// Fields chooses header fields, such as RateLimit|XRateLimit, or 0 for none. By default it is RateLimit.
func Fields(f answer.Fields) Option { return func(m *middleware) { m.fields = f } }

// Refuse writes the response to a denied request, in place of a problem document. The header fields are
// set already, and d.Status() is the status to send. Content-Type is application/problem+json: set it to
// what you write.
func Refuse(refuse func(w http.ResponseWriter, r *http.Request, d *Decision)) Option {
	return func(m *middleware) { m.deny = refuse }
}

// Observe calls a function with each decision, for logs and metrics. An error says why the client made none; it is
// context.Canceled if the caller has gone. Without this option errors are logged by log/slog, once a second at most.
func Observe(observe func(r *http.Request, d *Decision, err error)) Option {
	return func(m *middleware) { m.observe = observe }
}
