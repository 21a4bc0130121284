package gap

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/usagehistory"
)

// Widen returns g, extended to cover the other gap. Both must have the cause Clock, and the same database and
// policy.
func (g Gap) Widen(other Gap) Gap {
	g.From, g.To, g.Curable = min(g.From, other.From), max(g.To, other.To), min(g.Curable, other.Curable)
	return g
}

// IsAmong reports whether any of the stored gaps already covers g. Accepted gaps count too. g must have the cause
// Clock and belong to one database.
//
// g.From is compared with a margin, because it depends on the offset to the wall clock, which each node measures a
// little differently.
func (g Gap) IsAmong(stored []Gap) bool {
	return slices.ContainsFunc(stored, func(old Gap) bool {
		sameKind := (old.Cause == Clock || old.Cause == Several) && old.Concerns(uint8(g.DB), g.Policy)
		return sameKind && old.From <= g.From+usagehistory.Margin && old.To >= g.To && old.Curable <= g.Curable
	})
}
