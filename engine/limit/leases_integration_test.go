//go:build integration && !race

package limit

import (
	"errors"
	"fmt"
	"testing"
)

// TestLeasesAreBounded fails when a key takes more leases than it may, or refuses
// what needs no new one.
func TestLeasesAreBounded(t *testing.T) {
	const now = int64(1_764_500_000_000_000_000)
	l := LeaseLimit{MaxUnits, minute}
	g := new(Leases)
	id := func(i int) []byte { return fmt.Appendf(nil, "%016x", i) }
	for i := range MaxLeases {
		c, _, err := l.Acquire(g, id(i), 1, Consume, now+int64(i))
		if err != nil {
			t.Fatalf("lease %d: %v", i, err)
		}
		g.Apply(c)
	}
	if err := g.validate(); err != nil || g.Len() != MaxLeases || g.Bytes() > 40*MaxLeases {
		t.Fatalf("%d leases take %d bytes, %v", g.Len(), g.Bytes(), err)
	}
	const last = now + MaxLeases
	full := Result{Limit: MaxUnits, WaitMs: 60_000, ResetMs: 60_000}
	if err := g.Check(LeaseChange{Now: last, ID: id(MaxLeases), Cost: 1, Expiry: last + 1}); !errors.Is(err, ErrDamaged) {
		t.Errorf("one too many may be applied: %v", err)
	}
	if c, res, err := l.Acquire(g, id(MaxLeases), 1, Consume, last); err != nil || c.ID != nil || res != full {
		t.Errorf("one too many: %+v, %+v, %v", c, res, err)
	}
	if _, res, err := l.Acquire(g, id(MaxLeases), 1, Peek, last); err != nil || res != full {
		t.Errorf("peeked %+v, %v", res, err)
	}
	if _, res, err := l.Acquire(g, id(MaxLeases), MaxUnits, Consume, last); err != nil || res.WaitMs != 60_000 {
		t.Errorf("refused %+v, %v", res, err)
	}
	if c, _, err := l.Acquire(g, id(5), 1, Consume, last); err != nil || g.GrowBytes(c) != 0 {
		t.Errorf("renewing: %v, grows by %d", err, g.GrowBytes(c))
	}
	c, _, err := l.Acquire(g, id(MaxLeases), 1, Consume, now+l.TTL)
	if err != nil || g.GrowBytes(c) != 0 {
		t.Errorf("after one has run out: %v, grows by %d", err, g.GrowBytes(c))
	}
	if expired := g.Apply(c); expired != 1 || g.Len() != MaxLeases {
		t.Errorf("%d dropped, %d left", expired, g.Len())
	}
	if expired := g.Apply(LeaseChange{Now: now + 2*l.TTL}); expired != MaxLeases || g.Len() != 0 || g.Bytes() != leasesBytes {
		t.Errorf("%d dropped, %d left in %d bytes", expired, g.Len(), g.Bytes())
	}
}
