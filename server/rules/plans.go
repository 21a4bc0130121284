package rules

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// policySelector selects a rule's policy or tier by a header that the gateway sets.
type policySelector struct {
	header   string
	policies map[string]string // by the header's value
	unnamed  bool              // the rule has no name, so responses show the selected policy's name
}

// PolicyFor returns the policy or inline limit for a request, and its name in the response. It returns the default
// policy if the selecting header is missing, repeated or has an unknown value.
func (r *Request) PolicyFor(header http.Header) (spec, name string) {
	if r.plans == nil {
		return r.Policy, r.Name
	}
	spec = r.Policy
	if values := header[r.plans.header]; len(values) == 1 {
		if chosen, ok := r.plans.policies[values[0]]; ok {
			spec = chosen
		}
	}
	if r.plans.unnamed {
		return spec, withoutTier(spec)
	}
	return spec, r.Name
}

// policyRefs returns r.Policy and every policy that the header can select, including tiers.
func (r *Request) policyRefs() []string {
	all := []string{r.Policy}
	if r.plans != nil {
		all = slices.AppendSeq(all, maps.Values(r.plans.policies))
	}
	return all
}

// parsePolicySelector reads {header: X-Plan, map: {pro: api@pro}, default: api}.
func (f *requestsParser) parsePolicySelector(r *Request, n *yaml.Node) {
	const example = `"{header: X-Plan, map: {pro: api@pro}, default: api}"`
	r.plans = &policySelector{policies: map[string]string{}}
	defer f.demoteDefects(len(f.defects)) // the default policy limits the requests that select no other
	before := len(f.errs)
	for _, p := range f.mappingPairs(n, example) {
		switch p.key.Value {
		case "header":
			if !f.requireScalar(p) {
				continue
			}
			r.plans.header = http.CanonicalHeaderKey(p.value.Value)
			if !isHTTPToken(r.plans.header) {
				f.errorAt(p.value, "invalid header %s: want a header name, like X-Plan", quote(p.value.Value))
			}
			f.lintName(p.value, Part{From: "header", Name: p.value.Value})
		case "map":
			for _, plan := range f.mappingPairs(p.value, `the header's values with their policies, like "{pro: api@pro}"`) {
				f.lintHeaderValue(plan.key)
				if strings.ContainsAny(plan.key.Value, "*|") || strings.HasPrefix(plan.key.Value, "^") {
					f.warnAt(plan.key, "%s is compared literally: write each value, and default for all others", quote(plan.key.Value))
				}
				r.plans.policies[plan.key.Value] = f.parsePolicyName(plan)
			}
		case "default":
			r.Policy = f.parsePolicyName(p)
		default:
			f.errorAt(p.key, "unknown key %s in policy: want header, map and default, like %s", quote(p.key.Value), example)
		}
	}
	switch {
	case len(f.errs) > before:
	case r.plans.header == "" || len(r.plans.policies) == 0:
		f.errorAt(n, "policy needs a header and a map of its values, like %s", example)
	case r.Policy == "":
		f.errorAt(n, "policy has no default: add \"default: NAME\" for requests whose %s is missing or not in the map", r.plans.header)
	}
}

// parsePolicyName reads the name of a policy, which may have a tier.
func (f *requestsParser) parsePolicyName(p pair) string {
	if !f.requireScalar(p) {
		return ""
	}
	f.checkPolicyRef(p.value)
	return p.value.Value
}
