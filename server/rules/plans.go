package rules

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// plans choose the policy or the tier of a rule by a header that the gateway sets.
type plans struct {
	header   string
	policies map[string]string // by the header's value
	unnamed  bool              // callers are told the policy's name
}

// PolicyFor returns the policy or inline limit for a request, and its name in the response. A header that is
// missing, repeated or unknown chooses the default.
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

// policies returns the policies of a rule without an inline limit, with their tiers.
func (r *Request) policies() []string {
	all := []string{r.Policy}
	if r.plans != nil {
		all = slices.AppendSeq(all, maps.Values(r.plans.policies))
	}
	return all
}

// plans reads {header: X-Plan, map: {pro: api@pro}, default: api}.
func (f *requestsFile) plans(r *Request, n *yaml.Node) {
	const example = `"{header: X-Plan, map: {pro: api@pro}, default: api}"`
	r.plans = &plans{policies: map[string]string{}}
	before := len(f.errs)
	for _, p := range f.pairs(n, example) {
		switch p.key.Value {
		case "header":
			if !f.single(p) {
				continue
			}
			r.plans.header = http.CanonicalHeaderKey(p.value.Value)
			if !isToken(r.plans.header) {
				f.fail(p.value, "invalid header %s: want the name of a field, like X-Plan", quote(p.value.Value))
			}
			f.checkName(p.value, Part{"header", p.value.Value})
		case "map":
			for _, plan := range f.pairs(p.value, `the header's values with their policies, like "{pro: api@pro}"`) {
				f.checkHeaderValue(plan.key)
				if strings.ContainsAny(plan.key.Value, "*|") || strings.HasPrefix(plan.key.Value, "^") {
					f.warn(plan.key, "%s is compared literally: write each value, and default for all others", quote(plan.key.Value))
				}
				r.plans.policies[plan.key.Value] = f.policyName(plan)
			}
		case "default":
			r.Policy = f.policyName(p)
		default:
			f.fail(p.key, "unknown key %s in policy: want header, map and default, like %s", quote(p.key.Value), example)
		}
	}
	switch {
	case len(f.errs) > before:
	case r.plans.header == "" || len(r.plans.policies) == 0:
		f.fail(n, "policy needs a header and a map of its values, like %s", example)
	case r.Policy == "":
		f.fail(n, "policy has no default: add \"default: NAME\" for requests whose %s is missing or not in the map", r.plans.header)
	}
}

// policyName reads the name of a policy, which may have a tier.
func (f *requestsFile) policyName(p pair) string {
	if !f.single(p) {
		return ""
	}
	f.checkReference(p.value)
	return p.value.Value
}
