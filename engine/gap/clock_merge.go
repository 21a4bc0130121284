package gap

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/usagehistory"
)

// Widen returns the Clock gap g, extended to cover other. Both must be for the same database and policy.
func (g Gap) Widen(other Gap) Gap {
	g.From, g.To, g.Curable = min(g.From, other.From), max(g.To, other.To), min(g.Curable, other.Curable)
	return g
}

// IsAmong reports whether a stored gap, accepted or not, already covers g, which is a Clock gap of one database.
// From is compared with a margin, because it depends on the offset to the wall clock, which each node measures a
// little differently.
func (g Gap) IsAmong(stored []Gap) bool {
	return slices.ContainsFunc(stored, func(old Gap) bool {
		sameKind := (old.Cause == Clock || old.Cause == Several) && old.Concerns(uint8(g.DB), g.Policy)
		return sameKind && old.From <= g.From+usagehistory.Margin && old.To >= g.To && old.Curable <= g.Curable
	})
}
