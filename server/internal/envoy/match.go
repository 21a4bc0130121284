package envoy

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/rules"
)

// Match is the result of matching one descriptor against the rules.
type Match struct {
	Rule     *rules.EnvoyLimit // nil if no rule matches
	Replaced bool              // the rule of another descriptor replaces Rule
	Limit    dispatch.Limit    // the limit to check; Policy is nil if there is none
}

// Matches returns a Match for each descriptor of a request with one hit. No limit is charged.
func Matches(all *rules.Envoy, domain []byte, descriptors [][]rules.EnvoyEntry) ([]Match, error) {
	r := request{domain: domain}
	for _, entries := range descriptors {
		r.descriptors = append(r.descriptors, descriptor{entries: slices.Clone(entries)}) // cloned because Find modifies the entries
	}
	if err := r.matchRules(all); err != nil {
		return nil, err
	}
	matches, limits := make([]Match, len(descriptors)), r.buildLimits(nil)
	if len(limits) > maxLimits {
		return nil, errTooManyLimits
	}
	for i := range matches {
		m, x := &matches[i], &r.descriptors[i]
		m.Rule = all.Find(domain, slices.Clone(descriptors[i]))
		m.Replaced = m.Rule != nil && x.limit == nil
		if x.isLimited() {
			m.Limit, limits = limits[0], limits[1:]
		}
	}
	return matches, nil
}

// SentCounter returns the stored key of a descriptor for which Envoy sends a limit override with the given period.
func SentCounter(all *rules.Envoy, domain []byte, entries []rules.EnvoyEntry, period time.Duration) ([]byte, error) {
	const second = 1 // Envoy's enum value for the unit SECOND
	sent := &limitOverride{requests: 1, unit: second, multiplier: uint64(period / time.Second)}
	r := request{domain: domain, descriptors: []descriptor{{entries: entries, override: sent}}}
	if err := r.matchRules(all); err != nil {
		return nil, err
	}
	return r.buildLimits(nil)[0].Counter, nil
}
