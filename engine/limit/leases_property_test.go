package limit

import (
	"bytes"
	"errors"
	"math/big"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// leaseModel is what leases are by definition: of each id what it holds and until
// when. It knows no order and no formula for a wait.
type leaseModel map[string]Lease

// held is what the leases hold that live at the instant t.
func (m leaseModel) held(t *big.Int) *big.Int {
	sum := new(big.Int)
	for _, e := range m {
		if t.Cmp(big.NewInt(e.Expiry)) < 0 {
			sum.Add(sum, big.NewInt(e.Cost))
		}
	}
	return sum
}

func (m leaseModel) live(id string, now int64) bool { return now < m[id].Expiry }

// put stores a lease, or removes it if it holds nothing.
func (m leaseModel) put(e Lease, now int64) (expired int) {
	for id := range m {
		if !m.live(id, now) {
			delete(m, id)
			expired++
		}
	}
	delete(m, e.ID)
	if e.Cost > 0 {
		m[e.ID] = e
	}
	return expired
}

// acquire is the definition of Acquire, with waits found by trying.
func (m leaseModel) acquire(l LeaseLimit, id string, cost int64, mode Mode, now int64) (Result, error) {
	at, limit := big.NewInt(now), big.NewInt(l.Limit)
	passes := func(t *big.Int) bool {
		return new(big.Int).Add(m.held(t), big.NewInt(cost)).Cmp(limit) <= 0
	}
	renews := cost > 0 && m.live(id, now)
	res := Result{Limit: l.Limit}
	switch {
	case renews && m[id].Cost != cost:
		return Result{}, ErrLeaseCost
	case renews || passes(at):
		res.Allowed = 1
		if mode == Consume && cost > 0 {
			m.put(Lease{ID: id, Cost: cost, Expiry: now + l.TTL}, now)
		}
	case cost > l.Limit:
		res.WaitMs = -1
	default:
		res.WaitMs = after(now, passes)
	}
	res.Remaining = new(big.Int).Sub(limit, m.held(at)).Int64()
	res.ResetMs = after(now, func(t *big.Int) bool { return m.held(t).Sign() == 0 })
	return res, nil
}

// sorted is the leases in canonical order.
func (m leaseModel) sorted() []Lease {
	var out []Lease
	for _, e := range m {
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b Lease) int {
		if a.Expiry != b.Expiry {
			return big.NewInt(a.Expiry).Cmp(big.NewInt(b.Expiry))
		}
		return strings.Compare(a.ID, b.ID)
	})
	return out
}

func leasesIn(g *Leases) []Lease {
	var out []Lease
	for i := range g.Len() {
		out = append(out, g.At(i))
	}
	return out
}

// check fails when g holds anything but what the model does, or when its
// encoding depends on how it came about.
func (m leaseModel) check(t *rapid.T, g *Leases) {
	want := m.sorted()
	if got := leasesIn(g); !slices.Equal(got, want) {
		t.Fatalf("leases are\n%+v, want\n%+v", got, want)
	}
	if err := g.validate(); err != nil {
		t.Fatal(err)
	}
	other := new(Leases)
	for id, e := range m { // in any order
		other.Apply(LeaseChange{ID: []byte(id), Cost: e.Cost, Expiry: e.Expiry})
	}
	code := appendLeases(nil, g)
	if !bytes.Equal(code, appendLeases(nil, other)) {
		t.Fatalf("%+v is encoded in two ways", want)
	}
	d := decoder{b: append(code, 1, 2)}
	back := d.leases()
	if d.failed || !bytes.Equal(d.b, []byte{1, 2}) || !slices.Equal(leasesIn(back), want) {
		t.Fatalf("%+v is read as %+v, rest %x", want, leasesIn(back), d.b)
	}
	if back.Len() > 0 && back.Expiry() != want[len(want)-1].Expiry {
		t.Fatalf("expiry %d, want %+v", back.Expiry(), want)
	}
}

// applyLeases applies a change to g, whose growth must be what was announced, and
// spoils the memory of the id, which is the caller's.
func applyLeases(t *rapid.T, g *Leases, c LeaseChange) int {
	if err := g.Check(c); err != nil {
		t.Fatalf("%+v: %v", c, err)
	}
	before, room, grows := g.Bytes(), g.capacity, g.GrowBytes(c)
	expired := g.Apply(c)
	// Where there is less room afterwards, most of it stood empty.
	if added := g.Bytes() - before; added > grows || (g.capacity >= room && max(added, 0) != grows) {
		t.Fatalf("%+v added %d bytes, GrowBytes said %d", c, added, grows)
	}
	clear(c.ID)
	return expired
}

// TestLeasesEqualMap fails when leases and a plain map differ after any change, at
// any size up to some hundreds.
func TestLeasesEqualMap(t *testing.T) {
	ids := rapid.Custom(func(t *rapid.T) string {
		length := rapid.SampledFrom([]int{1, 2, 2, 2, 2, 16, MaxLeaseID}).Draw(t, "length")
		return strings.Repeat("x", length-1) + string([]byte{rapid.Byte().Draw(t, "last")})
	})
	rapid.Check(t, func(t *rapid.T) {
		g, m := new(Leases), leaseModel{}
		now := int64(0)
		changes := rapid.SampledFrom([]int{5, 50, 500}).Draw(t, "changes")
		lives := rapid.SampledFrom([]int64{3, 1000}).Draw(t, "lives")
		for range changes {
			now += rapid.SampledFrom([]int64{0, 0, 0, 1, 1, lives / 10, lives / 2}).Draw(t, "step")
			e := Lease{ID: ids.Draw(t, "id")}
			if rapid.IntRange(0, 4).Draw(t, "put") > 0 {
				e.Cost = rapid.Int64Range(1, 9).Draw(t, "cost")
				e.Expiry = now + rapid.Int64Range(1, lives).Draw(t, "ttl")
			}
			c := LeaseChange{Now: now, ID: []byte(e.ID), Cost: e.Cost, Expiry: e.Expiry}
			if rapid.IntRange(0, 20).Draw(t, "drop only") == 0 {
				c, e = LeaseChange{Now: now}, Lease{}
			}
			if got, want := applyLeases(t, g, c), m.put(e, now); got != want {
				t.Fatalf("%d had run out at %d, want %d", got, now, want)
			}
			if room := int(g.capacity); room > max(leaseShrinkThreshold, 4*g.Len()+3) {
				t.Fatalf("room for %d is kept for %d leases", room, g.Len())
			}
			n, units := g.Live(now)
			if n != len(m) || units != m.held(big.NewInt(now)).Int64() {
				t.Fatalf("%d live with %d units, want %+v", n, units, m)
			}
		}
		m.check(t, g)
	})
}

// TestAcquireEqualsModel fails when any reply differs from the definition, when a
// refusal or a look changes anything, or when a copy or whoever applies the same
// changes ends with other leases.
func TestAcquireEqualsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g, replica, spare, m := new(Leases), new(Leases), new(Leases), leaseModel{}
		now := around(0, MaxTime, 1_764_500_000_123_456_789).Draw(t, "start")
		most := rapid.SampledFrom([]int64{5, 30, MaxUnits}).Draw(t, "most")
		ids := []string{"a", "b", "c", "d", "ab", "\x00", "a\x00", strings.Repeat("z", MaxLeaseID)}
		var res Result
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			l := LeaseLimit{
				Limit: around(1, most).Draw(t, "limit"),
				TTL:   around(MinPeriod, MaxPeriod, MinPeriod+1, second, second, minute).Draw(t, "ttl"),
			}
			wait, reset := max(res.WaitMs, 0)*millisecond, res.ResetMs*millisecond
			now += min(MaxTime-now, max(0, rapid.SampledFrom([]int64{
				0, 0, 0, 1, millisecond, second / 3, wait, wait - millisecond, wait - 1, reset, reset - 1, reset - millisecond,
			}).Draw(t, "step")))
			name := rapid.SampledFrom(ids).Draw(t, "id")
			id := []byte(name)
			live := m.live(name, now)
			var c LeaseChange
			switch op := rapid.IntRange(0, 7).Draw(t, "op"); op {
			case 0:
				var ok bool
				if c, ok = Release(g, id, now); ok != live {
					t.Fatalf("released %q at %d: %v of %+v", name, now, ok, m)
				}
				if ok {
					m.put(Lease{ID: name}, now)
				}
			case 1:
				var ok bool
				if c, ok = Renew(g, id, l.TTL, now); ok != live {
					t.Fatalf("renewed %q at %d: %v of %+v", name, now, ok, m)
				}
				if ok {
					m.put(Lease{name, m[name].Cost, now + l.TTL}, now)
				}
			default:
				mode := Consume
				if op == 2 {
					mode = Peek
				}
				left := min(max(res.Remaining, 0), MaxUnits-1)
				cost := around(0, most, 1, 1, 1, left, left+1, l.Limit, l.Limit/2, m[name].Cost).Draw(t, "cost")
				look := l.Look(g, now)
				want, wantErr := m.acquire(l, name, cost, mode, now)
				var err error
				c, res, err = l.Acquire(g, id, cost, mode, now)
				if res != want || !errors.Is(err, wantErr) {
					t.Fatalf("%+v, %q, cost %d, mode %d at %d:\n got %+v, %v\nwant %+v, %v", l, name, cost, mode, now, res, err, want, wantErr)
				}
				if changes := res.Allowed == 1 && mode == Consume && cost > 0; changes != (len(c.ID) > 0) {
					t.Fatalf("%+v, but the change is %+v", res, c)
				} else if !changes && err == nil {
					if want := (Result{Allowed: 1, Limit: l.Limit, Remaining: res.Remaining, ResetMs: res.ResetMs}); look != want {
						t.Fatalf("looked like %+v, want %+v", look, want)
					}
				}
			}
			replica.Apply(c)
			g.CopyTo(spare)
			g, spare = spare, g
			applyLeases(t, g, c)
			m.check(t, g)
			m.check(t, replica)
			if found, ok := g.Find([]byte(name), now); ok != m.live(name, now) || (ok && found != m[name]) {
				t.Fatalf("found %+v, %v at %d in %+v", found, ok, now, m)
			}
		}
	})
}

// FuzzDecodeLeases fails when bytes make the decoder panic or take much more
// memory than they are long, when what it accepts is not written back as it was, or
// when a decision on it panics or leaves what would not load.
func FuzzDecodeLeases(f *testing.F) {
	g := new(Leases)
	f.Add(appendLeases(nil, g), int64(1), int64(5))
	for i, id := range []string{"a", "bc", "0123456789abcdef"} {
		g.Apply(LeaseChange{ID: []byte(id), Cost: int64(i + 1), Expiry: 1000 + int64(i/2)})
		f.Add(appendLeases(nil, g), int64(3), int64(1000))
	}
	f.Fuzz(func(t *testing.T, b []byte, cost, now int64) {
		d := decoder{b: b}
		g := d.leases()
		if d.failed {
			return
		}
		if g.Bytes() > leasesBytes+37*len(b) {
			t.Fatalf("%d bytes became %d", len(b), g.Bytes())
		}
		if g.validate() != nil {
			return
		}
		again := decoder{b: appendLeases(nil, g)}
		if back := again.leases(); again.failed || len(again.b) != 0 || !slices.Equal(leasesIn(back), leasesIn(g)) {
			t.Fatalf("%x is %+v, but comes back as %+v", b, leasesIn(g), leasesIn(back))
		}
		now &= MaxTime
		l := LeaseLimit{Limit: MaxUnits, TTL: second}
		for _, id := range []string{"a", "new"} {
			l.Look(g, now)
			c, _, _ := l.Acquire(g, []byte(id), cost&MaxUnits, Consume, now)
			g.Apply(c)
			if err := g.validate(); err != nil {
				t.Fatalf("%x, %+v left %+v: %v", b, c, leasesIn(g), err)
			}
		}
		c, _ := Release(g, []byte("a"), now)
		g.Apply(c)
		if err := g.validate(); err != nil {
			t.Fatalf("%x, %+v left %+v: %v", b, c, leasesIn(g), err)
		}
	})
}
