package rules

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Envoy's report of a cost after the response looks like a check before the request. A descriptor that omits
// "force" takes its own hits_addend for such a report, and charges it even if it is denied, because a budget would
// otherwise never run out. Under a billed policy either choice can give a wrong bill, so a new descriptor must state
// its own, and one that an earlier release stored still charges only what it allows.

// OmitsForce reports whether the descriptor names a policy and omits "force".
func (l *EnvoyLimit) OmitsForce() bool { return l.Origin != nil && l.Origin.omitsForce }

// OmittingForce returns the origins of the descriptors that name a policy and omit "force". p may be nil.
func (p *Parsed) OmittingForce() (all []*Origin) {
	if p == nil {
		return nil
	}
	for _, o := range p.Origins() {
		if o.omitsForce {
			all = append(all, o)
		}
	}
	return all
}

// PoliciesOmittingForce returns the sorted names of the policies of OmittingForce. p may be nil.
func (p *Parsed) PoliciesOmittingForce() (names []string) {
	for _, o := range p.OmittingForce() {
		names = append(names, o.policies...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// forceDefects returns a defect for each descriptor that omits "force" although its policy is billed. find may be nil.
func (p *Parsed) forceDefects(find PolicyFinder) (all []Defect) {
	if find == nil {
		return nil
	}
	for _, o := range p.OmittingForce() {
		name := o.policies[0]
		if named := find(name); named != nil && named.IsBilled() {
			w := o.newWarning("the policy %s is billed, so the descriptor must say whether a denied hits_addend is charged: %s", quote(name), ForceAdvice)
			all = append(all, Defect{Warning: w, Rule: o.Match, subject: w.Text})
		}
	}
	return all
}

// ForceAdvice says which value of "force" a descriptor needs.
const ForceAdvice = `write "force: true" if Envoy reports costs after the response, and otherwise "force: false"`

// ForcesByDefault reports whether a descriptor that names the policy and omits "force" charges its own hits_addend
// even if it is denied. s may be nil.
//
// The revision records the answer, so that a budget keeps limiting when its policy becomes billed. Rules that no
// revision manages, such as a sidecar's own file, have no such record. They may predate the default, unless the state
// does not.
func ForcesByDefault(s *revision.State, set *policy.Set, name []byte) bool {
	if s != nil && s.Manages(revision.EnvoyRules) {
		return s.Current.ForcesByDefault(name)
	}
	p := set.Get(name)
	return p != nil && (!p.IsBilled() || (s != nil && s.StartedEmpty()))
}

// ForcesByDefault is like the function of that name, for the rules in use.
func (l *Live[T]) ForcesByDefault(set *policy.Set, name []byte) bool {
	return ForcesByDefault(l.rulesForRequest().state, set, name)
}
