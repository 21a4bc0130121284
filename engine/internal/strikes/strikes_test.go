package strikes

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const (
	second = int64(time.Second)
	start  = 1_700_000_000 * second
)

// model is what Counts say, kept in a plain map that forgets nothing.
type model map[uint64]window

type window struct{ period, number, n int64 }

func (m model) get(id uint64, now, period int64) int64 {
	if w := m[id]; w.period == period && w.number == now/period {
		return w.n
	}
	return 0
}

func (m model) add(id uint64, now, period, n int64) int64 {
	n += m.get(id, now, period)
	m[id] = window{period, now / period, n}
	return n
}

// check looks at what must hold between two calls: each entry is found once.
func (c *Counts) check() error {
	seen := map[uint64]bool{}
	for i, e := range c.entries {
		if seen[e.id] || c.find(e.id) != i {
			return fmt.Errorf("entry %d, id %x, is found at %d, seen before: %v", i, e.id, c.find(e.id), seen[e.id])
		}
		seen[e.id] = true
	}
	linked := 0
	for _, b := range c.buckets {
		for ; b != 0; b = c.entries[b-1].next {
			linked++
		}
	}
	if linked != len(c.entries) {
		return fmt.Errorf("%d entries are linked, of %d", linked, len(c.entries))
	}
	return nil
}

func TestCountsAreThoseOfAPlainMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var c Counts
		m, now := model{}, start
		id := rapid.Custom(func(t *rapid.T) uint64 {
			// Few ids, in few chains.
			return rapid.Uint64Range(0, 30).Draw(t, "chain") | rapid.Uint64Range(0, 3).Draw(t, "high")<<40
		})
		period := rapid.SampledFrom([]int64{1_000_000, second, 7 * second, 60 * second, 1 << 61})
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				id, p, n := id.Draw(t, "id"), period.Draw(t, "period"), rapid.Int64Range(1, 1<<40).Draw(t, "n")
				if got, want := c.Add(id, now, p, n), m.add(id, now, p, n); got != want {
					t.Fatalf("Add: %d, want %d", got, want)
				}
			},
			"get": func(t *rapid.T) {
				id, p := id.Draw(t, "id"), period.Draw(t, "period")
				if got, want := c.Get(id, now, p), m.get(id, now, p); got != want {
					t.Fatalf("Get: %d, want %d", got, want)
				}
			},
			"forget": func(t *rapid.T) {
				id := id.Draw(t, "id")
				c.Forget(id)
				delete(m, id)
			},
			"wait": func(t *rapid.T) { now += rapid.Int64Range(0, 10*second).Draw(t, "ns") },
			"": func(t *rapid.T) {
				if err := c.check(); err != nil {
					t.Fatal(err)
				}
			},
		})
	})
}

func TestWindowsStartAtMultiplesOfThePeriod(t *testing.T) {
	var c Counts
	for i, step := range []struct{ now, period, want int64 }{
		{60*second - 1, 60 * second, 1},
		{60 * second, 60 * second, 1},
		{119 * second, 60 * second, 2},
		{120*second - 1, 60 * second, 3},
		{120 * second, 60 * second, 1},
		{120 * second, 30 * second, 1},
		{120 * second, 60 * second, 1}, // the other period began anew, and so does this
		{1<<62 - 1, 1 << 61, 1},
	} {
		if got := c.Add(7, step.now, step.period, 1); got != step.want {
			t.Errorf("step %d: %d, want %d", i, got, step.want)
		}
	}
}

// As many keys as may be are within their windows all the time, and others take
// their places as these end: one by one, or all at once.
func TestMaxKeysAreCountedExactly(t *testing.T) {
	for name, periods := range map[string][]int64{
		"together": {second},
		"mixed":    {second / 10, second, 3 * second, 10 * second},
	} {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 2))
			var c Counts
			m, now := model{}, start
			live := make([]uint64, MaxKeys) // what may be within a window
			for i := range 100_000 {
				now += r.Int64N(second / 2000)
				at := r.IntN(len(live))
				id := live[at]
				period := periods[id%uint64(len(periods))]
				if m.get(id, now, period) == 0 {
					id = r.Uint64()
					live[at] = id
					period = periods[id%uint64(len(periods))]
				}
				if got, want := c.Add(id, now, period, 1), m.add(id, now, period, 1); got != want {
					t.Fatalf("call %d: %d, want %d, with %d held", i, got, want, c.Len())
				}
			}
			if err := c.check(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// All keys end at once just after the table was gone through, and new ones come
// as fast as they can: the most that can be held without need.
func TestNewKeysPushNoneOutWhileOldOnesAreOver(t *testing.T) {
	var c Counts
	for round := range uint64(20) {
		now := start + int64(round)*second
		for i := range uint64(MaxKeys) {
			c.Add(round<<32|i, now, second, 1)
		}
		for i := range uint64(MaxKeys) {
			if got := c.Get(round<<32|i, now, second); got != 1 {
				t.Fatalf("round %d: key %d has %d refusals, want 1", round, i, got)
			}
		}
	}
}

// Nearly all keys stay, and those that do not are over at once: what is over is
// hard to come by, and must be found before the table is full.
func TestShortWindowsPushNoLongOnesOut(t *testing.T) {
	var c Counts
	const hour = 3600 * second
	for i := range uint64(MaxKeys - 1) {
		c.Add(i, start, hour, 1)
	}
	now := start
	for i := range uint64(20_000) {
		now += 1_000_000
		c.Add(1<<32|i, now, 1_000_000, 1)
	}
	for i := range uint64(MaxKeys - 1) {
		if got := c.Get(i, now, hour); got != 1 {
			t.Fatalf("key %d has %d refusals, want 1", i, got)
		}
	}
}

func TestAFloodDoesNotHideWhoIsRefusedOften(t *testing.T) {
	var c Counts
	c.Add(1, start, 60*second, 2)
	for i := range int64(100_000) {
		c.Add(uint64(i)+2, start, 60*second, 1)
		if i%1000 == 0 {
			if got, want := c.Add(1, start, 60*second, 1), i/1000+3; got != want {
				t.Fatalf("after %d other keys: %d, want %d", i, got, want)
			}
		}
	}
	if c.Len() != maxEntries {
		t.Errorf("%d keys held, want %d", c.Len(), maxEntries)
	}
	if err := c.check(); err != nil {
		t.Error(err)
	}
}

func TestMemoryIsBoundedAndGivenBack(t *testing.T) {
	var before, after runtime.MemStats
	stripes := make([]Counts, 64)
	runtime.GC()
	runtime.ReadMemStats(&before)
	for s := range stripes {
		for i := range uint64(2 * maxEntries) {
			stripes[s].Add(i, start, second, 1)
		}
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	said := 0
	for s := range stripes {
		said += stripes[s].Bytes()
	}
	if used := int(after.HeapAlloc) - int(before.HeapAlloc); used > said+said/20 || used < said-said/20 {
		t.Errorf("%d bytes in use, Bytes says %d", used, said)
	}
	if most := 64 * 216 << 10; said > most {
		t.Errorf("%d bytes, want at most %d", said, most)
	}

	c := &stripes[0]
	for range 2 * maxEntries / sweepSteps {
		c.Add(1, start+second, second, 1)
	}
	if c.Len() != 1 || c.Bytes() > 1024 {
		t.Errorf("an hour after a flood: %d keys and %d bytes, want 1 and less than 1024", c.Len(), c.Bytes())
	}
	c.Forget(1)
	if c.Len() != 0 || c.Bytes() != 0 {
		t.Errorf("nothing counted: %d keys, %d bytes", c.Len(), c.Bytes())
	}
	stripes[1].Reset()
	if c := &stripes[1]; c.Len() != 0 || c.Bytes() != 0 || c.Get(1, start, second) != 0 {
		t.Errorf("after Reset: %d keys, %d bytes", c.Len(), c.Bytes())
	}
}

func TestCountingDoesNotAllocate(t *testing.T) {
	var c Counts
	now, id := start, uint64(0)
	add := func() {
		id++
		now += second / 1000
		c.Add(id%500, now, second, 1)
		c.Get(id%700, now, second)
	}
	for range 5000 {
		add()
	}
	if n := testing.AllocsPerRun(5000, add); n != 0 {
		t.Errorf("%v allocations a call, want 0", n)
	}
}

func BenchmarkAdd(b *testing.B) {
	for _, keys := range []uint64{1, 1000, MaxKeys, 1 << 40} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			var c Counts
			r := rand.New(rand.NewPCG(1, 2))
			ids := make([]uint64, 1<<16)
			for i := range ids {
				ids[i] = r.Uint64N(keys) * 0x9e3779b97f4a7c15
			}
			now := start
			for i := 0; b.Loop(); i++ {
				now += 100_000
				c.Add(ids[i%len(ids)], now, 10*second, 1)
			}
		})
	}
}
