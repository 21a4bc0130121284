package limit

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func appendLeases(dst []byte, g *Leases) []byte { return g.Append(dst) }

// leases decodes leases; nil if they are damaged.
func (d *decoder) leases() *Leases {
	g := new(Leases)
	rest, err := g.Decode(d.b)
	d.b, d.failed = rest, err != nil
	if d.failed {
		return nil
	}
	return g
}

// leasesOf makes leases in the order given, whether decisions could have or not.
func leasesOf(all ...Lease) *Leases {
	width := 0
	for _, e := range all {
		width = max(width, len(e.ID))
	}
	g := new(Leases)
	g.resize(len(all), width)
	for _, e := range all {
		g.appendLease([]byte(e.ID), e.Cost, e.Expiry)
	}
	return g
}

// TestLeasesByHand follows one key through everything that can happen to it.
func TestLeasesByHand(t *testing.T) {
	const t0 = int64(1_764_500_000_123_456_789)
	l := LeaseLimit{Limit: 3, TTL: 10 * second}
	low := LeaseLimit{Limit: 1, TTL: 2 * second}
	g := new(Leases)
	for i, c := range []struct {
		l    LeaseLimit
		ms   int64
		id   string
		cost int64
		mode Mode
		want Result
		err  error
	}{
		{l, 0, "a", 1, Peek, Result{Allowed: 1, Limit: 3, Remaining: 3}, nil},
		{l, 0, "a", 1, Consume, Result{Allowed: 1, Limit: 3, Remaining: 2, ResetMs: 10_000}, nil},
		{l, 1000, "b", 2, Consume, Result{Allowed: 1, Limit: 3, Remaining: 0, ResetMs: 10_000}, nil},
		{l, 2000, "c", 1, Consume, Result{Limit: 3, WaitMs: 8000, ResetMs: 9000}, nil},
		{l, 2000, "c", 2, Consume, Result{Limit: 3, WaitMs: 9000, ResetMs: 9000}, nil},
		{l, 2000, "c", 4, Consume, Result{Limit: 3, WaitMs: -1, ResetMs: 9000}, nil},
		{l, 2000, "", 0, Consume, Result{Allowed: 1, Limit: 3, ResetMs: 9000}, nil},
		// A lease that lives is renewed, at its cost only, a limit that was lowered or not.
		{l, 3000, "a", 2, Consume, Result{}, ErrLeaseCost},
		{l, 3000, "a", 1, Consume, Result{Allowed: 1, Limit: 3, ResetMs: 10_000}, nil},
		{low, 4000, "b", 2, Peek, Result{Allowed: 1, Limit: 1, Remaining: -2, ResetMs: 9000}, nil},
		{low, 4000, "b", 2, Consume, Result{Allowed: 1, Limit: 1, Remaining: -2, ResetMs: 9000}, nil},
		{low, 4000, "b", 0, Consume, Result{Limit: 1, Remaining: -2, WaitMs: 2000, ResetMs: 9000}, nil},
		{low, 4000, "c", 1, Consume, Result{Limit: 1, Remaining: -2, WaitMs: 9000, ResetMs: 9000}, nil},
		// "a" was the last to run out, and now does sooner than it did.
		{low, 5000, "a", 1, Consume, Result{Allowed: 1, Limit: 1, Remaining: -2, ResetMs: 2000}, nil},
		// "b" has run out, so its id is free for another cost.
		{l, 5999, "b", 1, Consume, Result{}, ErrLeaseCost},
		{l, 6000, "b", 1, Consume, Result{Allowed: 1, Limit: 3, Remaining: 1, ResetMs: 10_000}, nil},
	} {
		change, res, err := c.l.Acquire(g, []byte(c.id), c.cost, c.mode, t0+c.ms*millisecond)
		if res != c.want || err != c.err {
			t.Fatalf("%d: %+v, %v, want %+v, %v", i, res, err, c.want, c.err)
		}
		g.Apply(change)
	}
	want := []Lease{{"a", 1, t0 + 7*second}, {"b", 1, t0 + 16*second}}
	if got := leasesIn(g); !slices.Equal(got, want) {
		t.Errorf("left are %+v, want %+v", got, want)
	}
}

// TestRenewAndRelease fails when they touch a lease that has run out, or another
// than the one that is named, or keep what has run out.
func TestRenewAndRelease(t *testing.T) {
	three := []Lease{{"a", 1, 10}, {"b", 2, 20}, {"c", 3, 30}}
	for _, c := range []struct {
		id       string
		now      int64
		renewed  []Lease // by 15 ns; nil: there is none to renew
		released []Lease
	}{
		{"a", 9, []Lease{{"b", 2, 20}, {"a", 1, 24}, {"c", 3, 30}}, three[1:]},
		{"a", 10, nil, nil},
		{"b", 10, []Lease{{"b", 2, 25}, {"c", 3, 30}}, three[2:]},
		{"c", 5, []Lease{{"a", 1, 10}, {"b", 2, 20}, {"c", 3, 20}}, three[:2]},
		{"d", 5, nil, nil},
		{"", 5, nil, nil},
	} {
		g := leasesOf(three...)
		change, ok := Renew(g, []byte(c.id), 15, c.now)
		g.Apply(change)
		if ok != (c.renewed != nil) || (ok && !slices.Equal(leasesIn(g), c.renewed)) {
			t.Errorf("%q renewed at %d: %v, %+v", c.id, c.now, ok, leasesIn(g))
		}
		g = leasesOf(three...)
		change, ok = Release(g, []byte(c.id), c.now)
		g.Apply(change)
		if ok != (c.released != nil) || (ok && !slices.Equal(leasesIn(g), c.released)) {
			t.Errorf("%q released at %d: %v, %+v", c.id, c.now, ok, leasesIn(g))
		}
	}
}

// TestDamagedChanges fails when a change that no decision can have made passes.
func TestDamagedChanges(t *testing.T) {
	g := leasesOf(Lease{"a", 1, 10}, Lease{"b", MaxUnits - 1, 20})
	a, c := []byte("a"), []byte("c")
	for name, change := range map[string]LeaseChange{
		"before time began":  {Now: -1, ID: a},
		"after all time":     {Now: MaxTime + 1},
		"id too long":        {Now: 5, ID: make([]byte, MaxLeaseID+1)},
		"no id":              {Now: 5, Cost: 1, Expiry: 8},
		"an expiry only":     {Now: 5, ID: a, Expiry: 8},
		"negative cost":      {Now: 5, ID: a, Cost: -1, Expiry: 8},
		"sum too large":      {Now: 9, ID: c, Cost: 1, Expiry: 18},
		"its own replaced":   {Now: 9, ID: a, Cost: 2, Expiry: 18},
		"has run out":        {Now: 15, ID: a, Cost: 1, Expiry: 15},
		"runs out after all": {Now: 15, ID: a, Cost: 1, Expiry: maxLeaseExpiry + 1},
	} {
		if err := g.Check(change); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, change := range []LeaseChange{
		{}, {Now: MaxTime}, {Now: 9, ID: c}, {Now: 9, ID: a, Cost: 1, Expiry: maxLeaseExpiry}, {Now: 10, ID: c, Cost: 1, Expiry: 11},
	} {
		if err := g.Check(change); err != nil {
			t.Errorf("%+v: %v", change, err)
		}
	}
}

// TestNilLeases fails when nil leases are anything but empty.
func TestNilLeases(t *testing.T) {
	var g *Leases
	if n, units := g.Live(0); g.Len() != 0 || g.Bytes() != 0 || g.Expiry() != 0 || n != 0 || units != 0 {
		t.Error("nil leases hold something")
	}
	_, found := g.Find([]byte("a"), 5)
	_, renewed := Renew(g, []byte("a"), second, 5)
	_, released := Release(g, []byte("a"), 5)
	if found || renewed || released {
		t.Error("nil leases have a lease")
	}
	l := LeaseLimit{2, second}
	if res := l.Look(g, 5); res != (Result{Allowed: 1, Limit: 2, Remaining: 2}) {
		t.Errorf("they look like %+v", res)
	}
	c, res, err := l.Acquire(g, []byte("0123456789abcdef"), 2, Consume, 5)
	if err != nil || res != (Result{Allowed: 1, Limit: 2, ResetMs: 1000}) {
		t.Errorf("acquired %+v, %v", res, err)
	}
	made := new(Leases)
	made.Apply(c)
	if grows := g.GrowBytes(c); grows != made.Bytes() || grows > 150 {
		t.Errorf("one lease takes %d bytes, GrowBytes said %d", made.Bytes(), grows)
	}
	if grows := g.GrowBytes(LeaseChange{}); grows != 0 {
		t.Errorf("no change grows by %d bytes", grows)
	}
	g.CopyTo(made)
	if made.Len() != 0 || made.Expiry() != 0 || appendLeases(nil, made)[0] != 0 {
		t.Errorf("a copy of nil has %+v", leasesIn(made))
	}
}

// TestCopiesAreIndependent fails when a change of a copy is seen in what it was made
// of, or the other way round.
func TestCopiesAreIndependent(t *testing.T) {
	g, c := leasesOf(Lease{"a", 1, 10}, Lease{"b", 1, 20}), new(Leases)
	g.CopyTo(c)
	c.Apply(LeaseChange{ID: []byte("a"), Cost: 1, Expiry: 30})
	g.Apply(LeaseChange{ID: []byte("b")})
	if got := leasesIn(g); !slices.Equal(got, []Lease{{"a", 1, 10}}) {
		t.Errorf("the first has %+v", got)
	}
	if got := leasesIn(c); !slices.Equal(got, []Lease{{"b", 1, 20}, {"a", 1, 30}}) {
		t.Errorf("the copy has %+v", got)
	}
}

// TestDamagedLeases fails when leases that no decision can have made are accepted.
func TestDamagedLeases(t *testing.T) {
	long := string(make([]byte, MaxLeaseID+1))
	for name, g := range map[string]*Leases{
		"no id":              leasesOf(Lease{"", 1, 5}),
		"id too long":        leasesOf(Lease{long, 1, 5}),
		"one id twice":       leasesOf(Lease{"a", 1, 5}, Lease{"b", 1, 6}, Lease{"a", 1, 7}),
		"the same twice":     leasesOf(Lease{"a", 1, 5}, Lease{"a", 1, 5}),
		"ids out of order":   leasesOf(Lease{"b", 1, 5}, Lease{"a", 1, 5}),
		"times out of order": leasesOf(Lease{"a", 1, 6}, Lease{"b", 1, 5}),
		"runs out at 0":      leasesOf(Lease{"a", 1, 0}),
		"runs out after all": leasesOf(Lease{"a", 1, maxLeaseExpiry + 1}),
		"cost 0":             leasesOf(Lease{"a", 0, 5}),
		"negative cost":      leasesOf(Lease{"a", -1, 5}),
		"sum too large":      leasesOf(Lease{"a", MaxUnits, 5}, Lease{"b", 1, 5}),
		"sum that overflows": leasesOf(Lease{"a", 1 << 62, 5}, Lease{"b", 1 << 62, 5}),
		"too many":           {n: MaxLeases + 1},
	} {
		if err := g.validate(); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, b := range map[string][]byte{
		"nothing":             {},
		"cut in an id":        {1, 5, 1, 3, 'a', 'b'},
		"cut between leases":  {2, 5, 1, 1, 'a', 1, 1, 1},
		"more than MaxLeases": append([]byte{0x81, 0x80, 4}, bytes.Repeat([]byte{1, 1, 1, 'a'}, MaxLeases+1)...),
		"the same twice":      {2, 5, 1, 1, 'a', 0, 1, 1, 'a'},
		"ids out of order":    {2, 5, 1, 1, 'b', 0, 1, 1, 'a'},
		"id too long":         append([]byte{1, 5, 1, 0x81, 1}, long...),
		"runs out after all":  {1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x60, 1, 1, 'a'},
		"times that overflow": {2, 5, 1, 1, 'a', 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 1, 1, 'b'},
	} {
		if d := (decoder{b: b}); d.leases() != nil || !d.failed {
			t.Errorf("%s: read", name)
		}
	}
	largest := leasesOf(Lease{"a", MaxUnits - 1, 1}, Lease{long[1:], 1, maxLeaseExpiry})
	d := decoder{b: appendLeases(nil, largest)}
	if err := largest.validate(); err != nil || !slices.Equal(leasesIn(d.leases()), leasesIn(largest)) {
		t.Errorf("the largest: %v", err)
	}
}

// TestLeaseLimitBounds fails when a limit out of bounds passes, or is not stored
// as it is.
func TestLeaseLimitBounds(t *testing.T) {
	for _, c := range []struct {
		limit, ttl int64
		want       error
	}{
		{1, MinPeriod, nil}, {MaxUnits, MaxPeriod, nil},
		{0, second, ErrLimit}, {MaxUnits + 1, second, ErrLimit},
		{1, MinPeriod - 1, ErrTTL}, {1, MaxPeriod + 1, ErrTTL},
	} {
		l := LeaseLimit{c.limit, c.ttl}
		if err := l.Check(); err != c.want {
			t.Errorf("%+v: %v, want %v", l, err, c.want)
		}
		if p := l.Params(); p != (Params{c.limit, 0, c.ttl}) || LeaseLimitOf(p) != l {
			t.Errorf("%+v is stored as %+v", l, p)
		}
	}
}

// manyLeases is n leases of one unit, a microsecond apart, and their ids.
func manyLeases(n int, now int64) (*Leases, [][]byte) {
	g, ids := new(Leases), make([][]byte, n)
	for i := range ids {
		ids[i] = fmt.Appendf(nil, "%016x", i)
		g.Apply(LeaseChange{ID: ids[i], Cost: 1, Expiry: now + minute + int64(i)*1000})
	}
	return g, ids
}

// TestLeasesDoNotAllocate pins what the hot path promises: at a steady number of
// leases nothing does.
func TestLeasesDoNotAllocate(t *testing.T) {
	for _, n := range []int{1, 10, 1000} {
		now := int64(1_764_500_000_123_456_789)
		g, ids := manyLeases(n, now)
		l := LeaseLimit{int64(n), minute}
		other, spare := []byte("fedcba9876543210"), new(Leases)
		g.CopyTo(spare)
		i := 0
		for name, f := range map[string]func(){
			"refused": func() {
				if _, res, _ := l.Acquire(g, other, 1, Consume, now); res.Allowed == 1 || res.WaitMs == 0 {
					t.Fatalf("%+v", res)
				}
			},
			"released and acquired": func() {
				c, ok := Release(g, ids[i], now)
				g.Apply(c)
				c, res, err := l.Acquire(g, ids[i], 1, Consume, now)
				if grows := g.GrowBytes(c); !ok || res.Allowed != 1 || err != nil || grows != 0 {
					t.Fatalf("%v, %+v, %v, grows by %d", ok, res, err, grows)
				}
				g.Apply(c)
			},
			"renewed": func() {
				c, _ := Renew(g, ids[i], minute, now)
				g.Apply(c)
			},
			"copied": func() { g.CopyTo(spare) },
		} {
			if allocs := testing.AllocsPerRun(1000, func() { now++; i = (i + 7) % n; f() }); allocs != 0 {
				t.Errorf("%d leases, %s: %v allocations", n, name, allocs)
			}
		}
	}
}

func BenchmarkLeases(b *testing.B) {
	for _, n := range []int{1, 10, 10_000, MaxLeases} {
		now := int64(1_764_500_000_123_456_789)
		l := LeaseLimit{int64(n), minute}
		other := []byte("fedcba9876543210")
		b.Run(fmt.Sprintf("refused/%d", n), func(b *testing.B) {
			g, _ := manyLeases(n, now)
			for b.Loop() {
				l.Acquire(g, other, 1, Consume, now)
			}
		})
		b.Run(fmt.Sprintf("released+acquired/%d", n), func(b *testing.B) {
			g, ids := manyLeases(n, now)
			i := 0
			for b.Loop() {
				now++
				i = (i + 7919) % n
				c, _ := Release(g, ids[i], now)
				g.Apply(c)
				c, _, _ = l.Acquire(g, ids[i], 1, Consume, now)
				g.Apply(c)
			}
		})
		b.Run(fmt.Sprintf("copied/%d", n), func(b *testing.B) {
			g, _ := manyLeases(n, now)
			spare := new(Leases)
			for b.Loop() {
				g.CopyTo(spare)
			}
		})
		b.Run(fmt.Sprintf("read/%d", n), func(b *testing.B) {
			g, _ := manyLeases(n, now)
			code := appendLeases(nil, g)
			for b.Loop() {
				d := decoder{b: code}
				if err := d.leases().validate(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
