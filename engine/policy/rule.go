package policy

import (
	"cmp"
	"slices"
)

// A gateway rule can have an inline limit. The rule's counters and overrides are stored under its name prefixed
// with @, which is not valid in a policy name. The limit itself arrives with each request, from the rules file of
// the receiving node. A Set keeps a record under the @ name with the state that all nodes must agree on: the
// generation of the overrides, and whether any counters remain under legacy keys. A legacy key includes the limit's
// parameters.

// RulesLevel is the format level (see engine.FormatLevel) that introduced rule records, counters keyed by rule
// name, and overrides for networks.
const RulesLevel = 4

// IsRule reports whether name belongs to a gateway rule rather than a policy. Only the @ prefix is checked, so name
// may also be a whole stored key.
func IsRule[T string | []byte](name T) bool { return len(name) > 1 && name[0] == '@' }

// Rules returns the Set's entries for gateway rules, sorted by name.
func (s *Set) Rules() (all []*Named) {
	for name, p := range s.byName {
		if IsRule(name) {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *Named) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// ForRule is like Inline for a gateway rule's limit, but decisions with the result honor the rule's overrides.
// record is the rule's entry in the Set, or nil if it has none.
func ForRule(p Policy, record *Named) Named {
	if record != nil {
		p.Overrides, p.lengths, p.days = record.Overrides, record.lengths, record.days
	}
	return Inline(p)
}
