package rules

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
)

// Policies returns the sorted names of the policies under which the HTTP rules or the Envoy domain of that name
// count requests.
func (c *Catalog) Policies(name []byte) (policies []string) {
	s := c.currentRules()
	for i := range s.requests {
		if r := &s.requests[i]; r.Name == string(name) {
			policies = append(policies, r.Origin.policies...)
		}
	}
	s.envoy.domains[string(name)].eachLimit(nil, func(path []*descriptor) {
		if spec := path[len(path)-1].limit.Policy; !policy.IsInline(spec) {
			policies = append(policies, withoutTier(string(spec)))
		}
	})
	slices.Sort(policies)
	return slices.Compact(policies)
}
