package envoy

import (
	"slices"

	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/rules"
)

// Match is what the rules say about a descriptor.
type Match struct {
	Rule     *rules.EnvoyLimit // nil: none matches
	Replaced bool              // by the rule of another descriptor
	Limit    ask.Limit         // what is checked; without a Policy if nothing is
}

// Matches returns a Match for each descriptor of a request with one hit. No limit is charged.
func Matches(all *rules.Envoy, domain []byte, descriptors [][]rules.EnvoyEntry) ([]Match, error) {
	r := request{domain: domain}
	for _, entries := range descriptors {
		r.descriptors = append(r.descriptors, descriptor{entries: slices.Clone(entries)}) // Find changes them
	}
	if err := r.find(all); err != nil {
		return nil, err
	}
	matches, limits := make([]Match, len(descriptors)), r.limits(nil)
	if len(limits) > maxLimits {
		return nil, errManyLimits
	}
	for i := range matches {
		m, x := &matches[i], &r.descriptors[i]
		m.Rule = all.Find(domain, slices.Clone(descriptors[i]))
		m.Replaced = m.Rule != nil && x.limit == nil
		if x.limited() {
			m.Limit, limits = limits[0], limits[1:]
		}
	}
	return matches, nil
}
