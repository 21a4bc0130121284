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
	policy  string // the policy as given, including any tier
	base    string // the policy without the tier, as in counter keys
	key     *keySource
	tier    func(*http.Request) string // set by the option Tier; may be nil
	running bool                       // a concurrency limit from AndRunning, which needs a lease ID
	inline  *policy.Policy             // nil for a named policy
}

type middleware struct {
	client      *client.Client
	warnings    *warnings
	limits      []limit
	inputs      keyInputs // merged from the keys of all limits
	cost        func(*http.Request) int64
	skip        func(*http.Request) bool
	refund      func(status int) bool
	fail        admit.Fail
	fields      answer.Fields
	choseFields bool                                                // the option Fields is given, so the server's choice of fields does not apply
	refuse      func(http.ResponseWriter, *http.Request, *Decision) // may be nil
	observe     func(*http.Request, *Decision, error)
}

func (m *middleware) addLimit(policy string, key Key, running bool) {
	mustBePolicy(policy)
	source, base := key.source(), withoutTier(policy)
	m.limits = append(m.limits, limit{owner: m, policy: policy, base: base, key: source, running: running, inline: parseInline(base)})
	m.inputs = m.inputs.merge(source.inputs)
}

// New makes a middleware that lets a request pass if the policy allows it, and otherwise says when to come back.
// The policy is either the name of a stored policy or an inline limit such as token-bucket:20:100/m. Requests with
// equal keys share the limit. New panics if the text is neither, as with 3/minute.
//
// A name may have a tier, as in api@pro. To choose the tier by the caller's plan, use the option [Tier]. All tiers share
// the counters, and responses name the policy without the tier.
//
// Under a concurrency policy, a request counts for as long as its handler runs. Choose a short time to live, such
// as 10 s: the middleware renews the lease of a long request, and denied callers are told to come back after that
// time.
func New(limits *client.Client, policy string, key Key, options ...Option) func(http.Handler) http.Handler {
	m := &middleware{client: limits, warnings: warningsFor(limits), fields: RateLimit, observe: new(errorLog).observe}
	m.addLimit(policy, key, false)
	for _, o := range options {
		o(m)
	}
	if m.fail == admit.FailUnset {
		for i := range m.limits {
			admit.Watch(limits, m.limits[i].base)
		}
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { m.serve(w, r, next) })
	}
}
