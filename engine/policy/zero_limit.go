package policy

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A calendar quota with the limit 0 allows only units that were added with GRANT. Inline limits and rules have no
// grants, so their limit cannot be 0.

const wantUnitsOrPolicy = wantUnits + ", because a limit of 0 needs grants, and only a named policy has grants"

// isZeroQuota reports whether l is a renewing calendar quota with the limit 0. Storing such a quota requires the
// format level OverageLevel.
func isZeroQuota(kind limit.Kind, l limit.Params) bool {
	return kind == limit.KindCalendar && view.Units(l) == 0 && !isLifetime(kind, l)
}

// MarkZeros records that the named policy may have overrides with the limit 0, and reports whether the policy
// changed. Call Mark first. The flag raises the policy's format level, so older releases reject the data instead of
// ignoring those overrides.
func (s *Set) MarkZeros(name string) bool {
	old := s.byName[name]
	if old.generation() == 0 || old.AllowsZeros() {
		return false
	}
	p := old.Policy
	p.zeros = true
	s.put(p)
	return true
}

// AllowsZeros reports whether the policy may have overrides with the limit 0 (see Set.MarkZeros). It is always true
// for a lifetime quota, because every release that supports lifetime quotas can read such overrides.
func (p *Policy) AllowsZeros() bool { return p.zeros || p.IsLifetime() }
