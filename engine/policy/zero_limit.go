package policy

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A calendar quota with the limit 0 allows only what was granted. Inline limits and rules have no grants, so they cannot
// have that limit.

const wantUnitsOrPolicy = wantUnits + ", because only a named policy has grants, which a limit of 0 needs"

// isZeroQuota reports whether a limit is 0 and renews, which needs OverageLevel.
func isZeroQuota(kind limit.Kind, l limit.Params) bool {
	return kind == limit.KindCalendar && view.Units(l) == 0 && !isLifetime(kind, l)
}

// MarkZeros records that a policy, which Mark has marked, may have overrides with the limit 0. That raises its Level,
// so older programs refuse the data instead of ignoring those overrides. It reports whether that is new.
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

// AllowsZeros reports whether MarkZeros has nothing to add. Every program that reads a lifetime quota reads its
// overrides of 0.
func (p *Policy) AllowsZeros() bool { return p.zeros || p.IsLifetime() }
