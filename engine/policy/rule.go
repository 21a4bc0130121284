package policy

import (
	"cmp"
	"slices"
)

// A rule of a gateway can have an inline limit. Its counters and overrides are stored under the rule's name
// with @ in front, which no policy can have. Its numbers come with each request, from the file of the node
// that was asked. A Set has a record under that name for what all nodes must agree on: the mark of the
// overrides, and whether counters are left under their former keys, which contained the numbers.

// RulesLevel is the format level (see engine.FormatLevel) from which on there are records of rules, counters
// under their names, and overrides for networks.
const RulesLevel = 4

// IsRule reports whether a name, or a stored key that begins with it, is that of a rule.
func IsRule[T string | []byte](name T) bool { return len(name) > 1 && name[0] == '@' }

// Rules returns the records of rules, sorted by name.
func (s *Set) Rules() (all []*Named) {
	for name, p := range s.byName {
		if IsRule(name) {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *Named) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// ForRule is Inline with the overrides of a rule. record is nil if the rule has none.
func ForRule(p Policy, record *Named) Named {
	if record != nil {
		p.Overrides, p.lengths, p.days = record.Overrides, record.lengths, record.days
	}
	return Inline(p)
}
