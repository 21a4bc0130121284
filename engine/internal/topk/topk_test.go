package topk

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
	"unsafe"

	"pgregory.net/rapid"
)

const (
	ms    = int64(time.Millisecond)
	start = 28_000_000 * HalfLife // a full minute
)

type shown struct{ estimate, bound int64 }

// top is what w shows, by database and key.
func top(t interface{ Fatalf(string, ...any) }, w *Watch, now int64, denied bool) map[string]shown {
	all := map[string]shown{}
	w.Top(now, denied, func(db uint8, key []byte, estimate, bound int64) {
		name := fmt.Sprintf("%d/%s", db, key)
		if _, ok := all[name]; ok {
			t.Fatalf("%s is shown twice", name)
		}
		if estimate < 1 || bound < 0 {
			t.Fatalf("%s: estimate %d, bound %d", name, estimate, bound)
		}
		all[name] = shown{estimate, bound}
	})
	return all
}

// exact has the weighted decisions of each key by minute: nothing is halved before it is
// asked for.
type exact map[string]map[int64]int64

func (e exact) add(name string, now int64) {
	if e[name] == nil {
		e[name] = map[int64]int64{}
	}
	e[name][now/HalfLife] += unitAt(now)
}

func unitAt(now int64) int64 { return decayWeights[now%HalfLife/(1000*ms)] }

// count is that of a key in units of 1/one, exact for 16 minutes.
func (e exact) count(name string, now int64) (n int64) {
	for minute, d := range e[name] {
		n += d * fixedOne >> (now/HalfLife - minute)
	}
	return n / fixedOne * fixedOne / unitAt(now)
}

func TestCountsDecayEverySecond(t *testing.T) {
	for begin := start; begin < start+HalfLife; begin += 1000 * ms {
		var w Watch
		w.Add(begin, 0, 1, []byte("a"), 10_000, 10_000)
		for age := range int64(300) {
			want := 10_000 * math.Exp2(-float64(age)/60)
			got := top(t, &w, begin+age*1000*ms, true)["0/a"]
			if math.Abs(float64(got.estimate)-want) > 1 || got.bound != 0 {
				t.Fatalf("after %d s: %+v, want %.0f", age, got, want)
			}
		}
	}
}

func TestQuietShardIsCountedWithinTheBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := New(64)
		now, all := start+rapid.Int64Range(0, HalfLife-1).Draw(t, "begin"), map[bool]exact{false: {}, true: {}}
		keys := rapid.IntRange(1, 40).Draw(t, "keys")
		for range rapid.IntRange(1, 60).Draw(t, "runs") {
			key, db := rapid.IntRange(0, keys-1).Draw(t, "key"), rapid.Uint8Range(0, 1).Draw(t, "db")
			denied := rapid.Bool().Draw(t, "denied")
			for range rapid.IntRange(1, 20).Draw(t, "times") {
				now += 4 * ms
				if !w.Tick() {
					t.Fatalf("a decision of a quiet stripe was passed over")
				}
				// Both databases have keys of the same hash.
				w.Observe(now, db, uint64(key), fmt.Append(nil, key), denied)
				name := fmt.Sprintf("%d/%d", db, key)
				all[false].add(name, now)
				if denied {
					all[true].add(name, now)
				}
			}
			now += rapid.SampledFrom([]int64{0, 0, 0, HalfLife / 4}).Draw(t, "wait")
		}
		now += rapid.Int64Range(0, 1).Draw(t, "idle") * HalfLife

		for denied, e := range all {
			shown, total := top(t, &w, now, denied), int64(0)
			for name := range e {
				total += e.count(name, now)
			}
			for name := range e {
				count := e.count(name, now)
				s, ok := shown[name]
				switch {
				case !ok && count > total/minKeys && roundFixedPoint(count) > 0:
					t.Fatalf("%s is missing, with %d of %d", name, count, total)
				case ok && (s.estimate < roundFixedPoint(count) || s.estimate-s.bound > roundFixedPoint(count)):
					t.Fatalf("%s: %+v, but its count is %d", name, s, roundFixedPoint(count))
				case ok && len(e) <= minKeys && s.bound != 0:
					t.Fatalf("%s: %+v, but no key was pushed out", name, s)
				}
			}
			for name := range shown {
				if e[name] == nil {
					t.Fatalf("%s is shown and never was asked for", name)
				}
			}
		}
	})
}

// stream sends n decisions, 10 µs apart, on the keys that pick says; negative
// ones are on a key of their own each. It returns how many each of the others
// had, and the time after it.
func stream(w *Watch, seed uint64, now int64, n int, pick func(i int) int) (map[int]int64, int64) {
	counts, key := map[int]int64{}, make([]byte, 0, 32)
	hash := sampler{random: seed}
	salt := hash.nextRandom()
	for i := range n {
		k := pick(i)
		if k >= 0 {
			counts[k]++
		}
		if w.Tick() {
			h := salt + uint64(k)
			if k < 0 {
				h = hash.nextRandom()
			}
			w.Observe(now, 0, h, fmt.Append(key, k), k%2 == 0)
		}
		now += 10_000
	}
	return counts, now
}

func TestSampledCountsAreWithinTheBounds(t *testing.T) {
	outside, looked := 0, 0
	for seed := range uint64(40) {
		w := New(16) // keeps 64 keys
		r := sampler{random: seed * 977}
		counts, now := stream(&w, seed, start, 100_000, func(int) int {
			// Keys 0, 1, 2 … have 1/2, 1/4, 1/8 … of 3/4 of all.
			n := r.nextRandom()
			if n>>62 == 0 {
				return -1 - int(n>>32)
			}
			return 63 - int(math.Log2(float64(n<<2|1)))
		})
		for _, denied := range []bool{false, true} {
			all := top(t, &w, now, denied)
			for k, count := range counts {
				if denied && k%2 == 1 {
					continue
				}
				s, ok := all[fmt.Sprintf("0/%d", k)]
				if !ok {
					if count > 100_000/64+1000 {
						t.Fatalf("seed %d: key %d is missing with %d", seed, k, count)
					}
					continue
				}
				looked++
				if s.estimate-s.bound > count || s.estimate+s.bound < count {
					outside++
				}
				if k == 0 && s.bound > count/7 {
					t.Fatalf("seed %d: a bound of %d for a key of %d says nothing", seed, s.bound, count)
				}
			}
		}
	}
	if outside > looked/5000 {
		t.Errorf("%d of %d counts are outside their bounds", outside, looked)
	}
}

// As long as few decisions were passed over, the bound leaves nothing to chance.
func TestShortBurstsAreWithinTheBoundsForCertain(t *testing.T) {
	for seed := range uint64(5000) {
		var w Watch
		n := exactPerWindow + int(seed%50)
		counts, now := stream(&w, seed, start, n, func(i int) int { return i % 2 })
		all := top(t, &w, now, false)
		for k, count := range counts {
			if s := all[fmt.Sprintf("0/%d", k)]; s.estimate-s.bound > count || s.estimate+s.bound < count {
				t.Fatalf("seed %d, %d decisions: key %d has %d, shown %+v", seed, n, k, count, s)
			}
		}
	}
}

// A key that comes in step with some period is seen as often as any other.
func TestNoPatternHidesFromSampling(t *testing.T) {
	const n = 100_000
	patterns := map[string]func(i int) int{
		"behind a burst": func(i int) int { return min(i%1000/64, 1) },
		"in pairs":       func(i int) int { return min(i%32/2, 1) },
	}
	for period := 2; period <= 66; period++ {
		patterns[fmt.Sprintf("each %d", period)] = func(i int) int { return min(i%period, 1) }
	}
	for name, pick := range patterns {
		for seed := range uint64(2) {
			var w Watch
			counts, now := stream(&w, seed, start, n, pick)
			all := top(t, &w, now, false)
			for k, count := range counts {
				s := all[fmt.Sprintf("0/%d", k)]
				if off := s.estimate - count; off > s.bound || -off > s.bound || s.bound > 120+count/4+1000 {
					t.Errorf("%s, seed %d: key %d has %d, shown %+v", name, seed, k, count, s)
				}
			}
		}
	}
}

// The gaps are those of independent draws: of mean and deviation.
func TestGapsAreIndependentDraws(t *testing.T) {
	r, sum, squares := sampler{random: 1}, 0.0, 0.0
	const n = 1_000_000
	var first [sampleEvery]int
	for range n {
		g := r.randomSkipCount()
		if g < sampleEvery {
			first[g]++
		}
		sum += float64(g)
		squares += float64(g) * float64(g)
	}
	mean := sum / n
	if deviation := math.Sqrt(squares/n - mean*mean); math.Abs(mean-31) > 0.2 || math.Abs(deviation-math.Sqrt(992)) > 0.2 {
		t.Errorf("mean %.3f, deviation %.3f, want 31 and 31.50", mean, deviation)
	}
	for g, got := range first {
		want := n * math.Pow(31.0/32, float64(g)) / 32
		if math.Abs(float64(got)-want) > 5*math.Sqrt(want) {
			t.Errorf("gap %d: %d times, want about %.0f", g, got, want)
		}
	}
}

func TestABurstIsForgottenAndCountsAreExactAgain(t *testing.T) {
	var w Watch
	_, now := stream(&w, 1, start, 1_000_000, func(i int) int { return i % 3 })
	if s := top(t, &w, now, false)["0/1"]; s.bound == 0 {
		t.Fatalf("sampled, and the bound is 0: %+v", s)
	}
	now += 40 * HalfLife
	if all := top(t, &w, now, false); len(all) != 0 {
		t.Errorf("after 40 minutes there is still %v", all)
	}
	for !w.Tick() { // the last gap
	}
	for i := range 100 {
		now += 4 * ms
		if i > 0 && !w.Tick() {
			t.Fatalf("decision %d of a quiet stripe was passed over", i)
		}
		w.Observe(now, 0, 5, []byte("a"), true)
	}
	// The first was still a sample, and counts 32.
	if s := top(t, &w, now, true)["0/a"]; s.estimate != 131 || s.bound < 31 || s.bound > 150 {
		t.Errorf("%+v, want 131 and 31 … 150", s)
	}
	now += HalfLife * 30
	for range 100 {
		now += 4 * ms
		w.Tick()
		w.Observe(now, 0, 5, []byte("a"), true)
	}
	if s := top(t, &w, now, true)["0/a"]; s != (shown{100, 0}) {
		t.Errorf("%+v, want 100 and 0", s)
	}
}

func TestTimeMayRunBackwards(t *testing.T) {
	var w Watch
	for _, now := range []int64{start, start - 10*HalfLife, 0, -1, math.MinInt64, start + 1} {
		w.Tick()
		w.Observe(now, 0, 1, []byte("a"), false)
	}
	if s := top(t, &w, 0, false)["0/a"]; s != (shown{6, 0}) {
		t.Errorf("%+v, want 6 and 0: nothing is halved", s)
	}
	for i := range 10 * int64(exactPerWindow) {
		if !w.Tick() {
			t.Fatalf("decision %d of a quiet stripe was passed over: its spans have to begin anew", i)
		}
		w.Observe(start-HalfLife+i*4*ms, 0, 1, []byte("a"), false)
	}
	if all := top(t, &w, math.MaxInt64, false); len(all) != 0 {
		t.Errorf("at the end of time there is still %v", all)
	}
}

func TestLongKeysAreCut(t *testing.T) {
	var w Watch
	long := []byte(strings.Repeat("k", 4095) + "1")
	w.Observe(start, 0, 1, long, false)
	long[4095] = '2'
	w.Observe(start, 0, 2, long, false)
	n := 0
	w.Top(start, false, func(_ uint8, key []byte, estimate, bound int64) {
		n++
		if !bytes.Equal(key, long[:MaxKey]) || estimate != 1 || bound != 0 {
			t.Errorf("%d bytes, %d, %d", len(key), estimate, bound)
		}
	})
	if n != 2 {
		t.Errorf("%d keys, want 2: they are not the same", n)
	}
}

func TestMemory(t *testing.T) {
	if size := unsafe.Sizeof(Watch{}); size > 16 {
		t.Errorf("a Watch that is not used takes %d bytes", size)
	}
	for _, c := range []struct{ stripes, keys, most int }{{1, 64, 42 << 10}, {32, 32, 21 << 10}, {64, 16, 650_000 / 64}, {1024, 16, 650_000 / 64}} {
		w := New(c.stripes)
		if w.Bytes() != 0 {
			t.Errorf("%d bytes before the first decision", w.Bytes())
		}
		for i := range uint64(1000) {
			w.Observe(start, 0, i, bytes.Repeat([]byte{1}, int(i)+1), true)
		}
		if n := len(w.sampler.busy.counts); n != c.keys {
			t.Errorf("%d stripes: %d keys, want %d", c.stripes, n, c.keys)
		}
		if w.Bytes() > c.most {
			t.Errorf("%d stripes: %d bytes each, want at most %d", c.stripes, w.Bytes(), c.most)
		}
		w.Reset()
		if w != New(c.stripes) || len(top(t, &w, start, false)) != 0 {
			t.Error("something is left after Reset")
		}
	}
}

func TestWatchingDoesNotAllocate(t *testing.T) {
	for _, step := range []int64{100, 10 * ms} {
		w, now, r, key := New(64), start, sampler{}, make([]byte, 300)
		watch := func() {
			now += step
			if h := r.nextRandom(); w.Tick() {
				w.Observe(now, 0, h, key[:1+h%300], h>>63 == 0)
			}
		}
		for range 100_000 {
			watch()
		}
		if n := testing.AllocsPerRun(10_000, watch); n != 0 {
			t.Errorf("%v allocations a decision, want 0", n)
		}
	}
}

func BenchmarkWatch(b *testing.B) {
	for _, load := range []struct {
		name string
		step int64 // ns between two decisions of the stripe
	}{{"quiet", 4 * ms}, {"busy", 10_000}} {
		for _, keys := range []uint64{4, 1 << 30} {
			b.Run(fmt.Sprintf("%s/keys=%d", load.name, keys), func(b *testing.B) {
				w, now, key := New(64), start, []byte("user:0123456789")
				hashes, r := make([]uint64, 1<<12), sampler{}
				for i := range hashes {
					hashes[i] = r.nextRandom() % keys
				}
				for i := 0; b.Loop(); i++ {
					now += load.step
					if w.Tick() {
						w.Observe(now, 0, hashes[i%len(hashes)], key, i%4 == 0)
					}
				}
			})
		}
	}
}
