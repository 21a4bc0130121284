package httplimit

import (
	"net/http"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/admit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

type limit struct {
	owner   *middleware
	policy  string // the policy as sent in checks, including any tier
	base    string // the policy without the tier, as in counter keys
	key     keyFormsFunc
	running bool           // a concurrency limit from AndRunning, which needs a lease ID
	inline  *policy.Policy // nil for a named policy
}

type middleware struct {
	client  *client.Client
	shared  *sharedState
	limits  []limit
	inputs  keyInputs // merged from the keys of all limits
	legacy  legacyKeys
	cost    func(*http.Request) int64
	skip    func(*http.Request) bool
	refund  func(status int) bool
	fields  answer.Fields
	deny    func(http.ResponseWriter, *http.Request, *Decision)
	observe func(*http.Request, *Decision, error)
}

// sharedState is the state that all middleware of one client shares.
type sharedState struct {
	warnings   warnings
	preflights *preflightGate
}

func sharedStateFor(c *client.Client) *sharedState {
	place := admit.Shared(c)
	if place.Load() == nil {
		place.CompareAndSwap(nil, &sharedState{preflights: newPreflightGate()})
	}
	return place.Load().(*sharedState)
}

func (m *middleware) addLimit(policy string, key Key, running bool) {
	k, base := key.unwrap(), withoutTier(policy)
	m.limits = append(m.limits, limit{owner: m, policy: policy, base: base, key: k.keyFormsFunc, running: running, inline: parseInline(base)})
	m.inputs = m.inputs.merge(k.inputs)
}

// New makes a middleware that lets a request pass if the policy allows it, and otherwise says when to come back.
// The policy is either the name of a stored policy or an inline limit such as token-bucket:20:100/m. Requests with
// equal keys share the limit.
//
// A name may have a tier, as in api@pro. Make a middleware for each tier and choose one by the caller's plan: they
// share the counters, and their responses name the policy without the tier.
//
// Under a concurrency policy, a request counts for as long as its handler runs. Choose a short time to live, such
// as 10 s: the middleware renews the lease of a long request, and denied callers are told to come back after that
// time.
func New(limits *client.Client, policy string, key Key, options ...Option) func(http.Handler) http.Handler {
	m := &middleware{client: limits, shared: sharedStateFor(limits), fields: RateLimit, deny: writeDenial, observe: new(errorLog).observe}
	m.legacy.client = limits
	m.addLimit(policy, key, false)
	for _, o := range options {
		o(m)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { m.serve(w, r, next) })
	}
}

func writeDenial(w http.ResponseWriter, _ *http.Request, d *Decision) {
	status := d.Status()
	w.WriteHeader(status)
	_, _ = w.Write(d.Problem(status)) // ignore the error: the caller may have disconnected
}
