package limit

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// A view decides as a copy does, and leaves the viewed leases and earlier views alone.
func TestLeasesView(t *testing.T) { compareViewsWithCopies(t, 6) }

func compareViewsWithCopies(t *testing.T, rounds int) {
	random, now, g := rand.New(rand.NewPCG(1, 2)), int64(1), new(Leases)
	for i := range 2000 {
		g.Apply(LeaseChange{Now: now, ID: fmt.Append(nil, i), Cost: 1, Expiry: 2 + random.Int64N(4000)})
	}
	for range rounds {
		view, copied, before := new(Leases), new(Leases), g.Append(nil)
		g.View(view)
		g.CopyTo(copied)
		first := random.IntN(2500)
		for range 14 {
			now += random.Int64N(3)
			id := fmt.Append(nil, first+random.IntN(5))
			l := LeaseLimit{Limit: 1000 + random.Int64N(4000), TTL: 1 + random.Int64N(1<<random.IntN(14))}
			c, got, _ := l.Acquire(view, id, 1, Consume, now)
			if _, want, _ := l.Acquire(copied, id, 1, Consume, now); got != want {
				t.Fatalf("%+v, want %+v", got, want)
			}
			if random.IntN(3) == 0 {
				c, _ = Release(copied, id, now)
			}
			saved, was := view, view.Append(nil)
			view = new(Leases)
			saved.View(view)
			if view.Apply(c) != copied.Apply(c) || !bytes.Equal(view.Append(nil), copied.Append(nil)) || view.digest != copied.digest {
				t.Fatalf("the view differs after %+v", c)
			}
			if !bytes.Equal(saved.Append(nil), was) {
				t.Fatal("an earlier view has changed")
			}
		}
		if !bytes.Equal(g.Append(nil), before) {
			t.Fatal("the viewed leases have changed")
		}
		g = copied
	}
}
