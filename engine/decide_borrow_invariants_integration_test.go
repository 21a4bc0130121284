//go:build integration && !race

package engine

import (
	"fmt"
	"testing"
)

// The six invariants are listed in docs/internals/invariants.md.
func TestInvariantsOfLoans(t *testing.T) {
	const seeds = 150
	ran, uses, expired := 0, 0, int64(0)
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			s := newLending(t, seed)
			s.run(true)
			if s.over > 0 {
				t.Fatalf("invariant 2: %d of %d uses were above the limit", s.over, s.uses)
			}
			tx := s.ks.Begin(s.now + s.ttl + s.l.FillNs())
			defer tx.End()
			if i, exists := tx.Inspect(lentKey); exists {
				t.Fatalf("invariant 4: %+v is left", i)
			}
			ran, uses, expired = ran+1, uses+s.uses, expired+s.expired
		})
	}
	if ran == seeds && (uses < 30_000 || expired < 10_000) {
		t.Errorf("only %d uses and %d expired tokens", uses, expired)
	}
}
