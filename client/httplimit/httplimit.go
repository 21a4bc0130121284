package httplimit

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/felixge/httpsnoop"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/admit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// Decision has Allowed, the Wait until a denied request can pass, and for each policy one of Limits with
// Name, Remaining and Reason. Its method Mode returns open, closed or local if the server did not decide.
type Decision = answer.Decision

// Option changes what New does by default.
type Option func(*middleware)

// And adds a policy. A request passes if all policies allow it. If one denies, nothing is taken from any.
func And(policy string, key Key) Option {
	return func(m *middleware) { m.limits = append(m.limits, limit{policy: policy, key: key.speller()}) }
}

// AndRunning adds a policy of concurrency, which limits how many requests run at a time.
func AndRunning(policy string, key Key) Option {
	return func(m *middleware) {
		m.limits = append(m.limits, limit{policy: policy, key: key.speller(), running: true})
	}
}

// Cost says how many units a request takes, which is 1 without this option. From a policy of AndRunning it
// always takes 1.
func Cost(cost func(*http.Request) int64) Option { return func(m *middleware) { m.cost = cost } }

// Skip says which requests are not limited, such as health checks.
func Skip(skip func(*http.Request) bool) Option { return func(m *middleware) { m.skip = skip } }

// Refund gives back what a request has taken if the function says so for the status of its response. A refund is
// sent once, and logged by log/slog if that fails. For costs that you bill, use client.Client.Reserve in the handler.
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
	return func(m *middleware) { m.refuse = refuse }
}

// Observe calls a function with each decision, for logs and metrics. An error says why the client made none; it is
// context.Canceled if the caller has gone. Without this option errors are logged by log/slog, once a second at most.
func Observe(observe func(r *http.Request, d *Decision, err error)) Option {
	return func(m *middleware) { m.observe = observe }
}

type limit struct {
	policy  string // as it is checked, perhaps with a tier
	base    string // without the tier, as in the names of counters
	key     speller
	running bool           // it needs the id of a lease
	inline  *policy.Policy // nil for a named policy
}

type middleware struct {
	client  *client.Client
	limits  []limit
	former  formerKeys
	cost    func(*http.Request) int64
	skip    func(*http.Request) bool
	refund  func(status int) bool
	fields  answer.Fields
	refuse  func(http.ResponseWriter, *http.Request, *Decision)
	observe func(*http.Request, *Decision, error)
}

// New makes a middleware that lets a request pass if the policy allows it, and otherwise says when to
// come back. The policy is one that the server knows by name, or one written out like
// token-bucket:20:100/m. Requests with equal keys share the limit.
//
// A name may have a tier, as in api@pro. Make a middleware for each tier and choose one by the caller's plan: they share
// the counters, and their responses name the policy without the tier.
//
// Under a policy of concurrency a request counts for as long as its handler runs. Choose a short time to live,
// such as 10 s: the middleware renews the place of a long request, and denied callers are told to come back
// after that time.
func New(limits *client.Client, policy string, key Key, options ...Option) func(http.Handler) http.Handler {
	m := &middleware{client: limits, limits: []limit{{policy: policy, key: key.speller()}}, fields: RateLimit, refuse: refuse, observe: new(errorLog).observe}
	m.former.client = limits
	for _, o := range options {
		o(m)
	}
	for i := range m.limits {
		l := &m.limits[i]
		l.base = withoutTier(l.policy)
		l.inline = parseInline(l.base)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { m.serve(w, r, next) })
	}
}

func refuse(w http.ResponseWriter, _ *http.Request, d *Decision) {
	status := d.Status()
	w.WriteHeader(status)
	_, _ = w.Write(d.Problem(status)) // the caller may have gone
}

// part is what a request takes from one limit.
type part struct {
	*limit
	id     string // its key
	cost   int64
	result client.Result
}

// name is the name of the limiter on the server.
func (p *part) name() string { return p.base + ":" + p.id }

func (m *middleware) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if m.skip != nil && m.skip(r) {
		next.ServeHTTP(w, r)
		return
	}
	parts := m.parts(r)
	all, release, err := m.check(r.Context(), parts)
	if release != nil {
		defer release()
	}
	d := m.decision(r.Context(), &all, parts)
	if err != nil {
		d = Decision{Wait: time.Second, Allowed: all.Allowed}
	}
	m.observe(r, &d, err)
	m.fields.Set(w.Header(), &d, time.Now())
	if !d.Allowed {
		m.refuse(w, r, &d)
		return
	}
	m.hold(r.Context(), parts, func() {
		if !delay(r.Context(), all.Delay) { // running the handler now would let callers skip the queue by hanging up
			http.Error(w, "The request ended while it waited for its turn.", http.StatusServiceUnavailable)
			return
		}
		m.run(w, r, next, parts)
	})
}

func (m *middleware) parts(r *http.Request) []part {
	cost := int64(1)
	if m.cost != nil {
		cost = m.cost(r)
	}
	parts := make([]part, 0, len(m.limits))
	for i := range m.limits {
		l := &m.limits[i]
		id := m.former.choose(r.Context(), l.base, l.key.of(r))
		// Two keys can be equal, as when both fall back to the address. Their counter is charged once.
		if !slices.ContainsFunc(parts, func(p part) bool { return p.base == l.base && p.id == id }) {
			parts = append(parts, part{limit: l, id: id, cost: cost})
		}
	}
	return parts
}

// admitRequest is the client's check for middleware, which is no part of its API.
var admitRequest = admit.Func.(func(*client.Client, context.Context, []admit.Limit) (client.Result, []client.Result, func(), error))

// check fills in the results of the parts, and returns that of all together, which says whether the request runs even if
// there is an error. release, unless it is nil, ends the leases that the request may hold after an error.
func (m *middleware) check(ctx context.Context, parts []part) (all client.Result, release func(), err error) {
	limits := make([]admit.Limit, len(parts))
	for i := range parts {
		p := &parts[i]
		limits[i] = admit.Limit{Policy: p.policy, Key: p.id, Cost: p.cost, Running: p.running}
	}
	all, each, release, err := admitRequest(m.client, ctx, limits)
	for i := range each {
		parts[i].result = each[i]
	}
	return all, release, err
}

// hold keeps the leases of the parts until work returns or panics.
func (m *middleware) hold(ctx context.Context, parts []part, work func()) {
	for i := range parts {
		p := &parts[i]
		if p.result.Lease == "" {
			continue
		}
		// The last lease to run out is the new one, so its time to live is that until the reset. The handler
		// goes on if the lease is lost: an outage of the server is not to end long responses.
		ttl, inner := max(p.result.ResetAfter, 3*time.Millisecond), work
		work = func() {
			_ = m.client.Hold(context.WithoutCancel(ctx), p.name(), p.result.Lease, ttl, func(context.Context) error {
				inner()
				return nil
			})
		}
	}
	work()
}

// delay holds a request back for a leaky bucket. It returns false if ctx ends first.
func delay(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return true
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// run runs the handler, and gives back what the request has taken if its status says so.
func (m *middleware) run(w http.ResponseWriter, r *http.Request, next http.Handler, parts []part) {
	if m.refund == nil {
		next.ServeHTTP(w, r)
		return
	}
	if status := httpsnoop.CaptureMetrics(next, w, r).Code; !m.refund(status) {
		return
	}
	for i := range parts {
		if p := &parts[i]; p.result.Lease == "" {
			// The request has no ID, so a refund that was sent again could count twice.
			_, err := m.client.Refund(context.WithoutCancel(r.Context()), p.name(), p.cost, client.Of(p.result))
			if err != nil && p.result.Reason == "ok" { // otherwise it has taken nothing
				slog.ErrorContext(r.Context(), "stint: a refund has failed, so the request may stay charged", "key", p.name(), "cost", p.cost, "err", err)
			}
		}
	}
}
