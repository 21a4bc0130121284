// Package topk finds heavy hitters in constant memory: the keys with most decisions and most denials. Each lock
// stripe of a keyspace has a Watch, which is told of every decision and samples them.
//
// The *count* of a key is the number of its decisions (or refusals). It decays every second, with a half-life
// of one minute. Top shows an estimate of the count and a bound for the error:
//
//   - While a stripe is quiet, every decision is looked at, and estimate − bound ≤ count ≤ estimate always
//     holds. The bound is 0 for a key that others have never displaced.
//   - From 32 decisions in 100 ms on, one in 32 is looked at, at random, and counts 32. Then |estimate −
//     count| ≤ bound, where the bound includes chance: four standard deviations, which one of some ten
//     thousand keys exceeds. This part fades like the counts when the stripe is quiet again.
//
// A Watch that keeps k keys shows every key whose count is above 1/k of the total. With sampling, it may miss
// a key that is only just above that.
//
// A Watch is not safe for concurrent use: the caller holds the lock of its stripe. Nothing here reads a clock.
// Times are unix ns.
package topk

import (
	"math"
	"math/bits"
	"time"
	"unsafe"
)

const (
	// HalfLife is the time after which a decision counts half, ns.
	HalfLife = int64(time.Minute)
	// MaxKey is how many bytes of a key are kept. Longer keys are counted separately, but are shown cut off.
	MaxKey = 256
)

// How many decisions are looked at one by one, and how many after that.
const (
	samplingWindow = uint64(100 * time.Millisecond) // ns
	exactPerWindow = 32                             // in each span
	sampleEvery    = 32                             // one in so many after that
)

// Counts are in units of 1/one, so that halving loses nothing visible.
const (
	fractionBits = 16
	fixedOne     = int64(1) << fractionBits
)

// Stored counts are halved only at each full minute. Within a minute, new decisions weigh more every second
// instead (forward decay), and Top divides by the current weight. So a decision updates only its own key.
const secondsPerHalfLife = HalfLife / int64(time.Second)

// decayWeights has the weight of a decision in each second of a minute, from one to almost twice that.
var decayWeights = func() (units [secondsPerHalfLife]int64) {
	for i := range units {
		units[i] = int64(math.Round(math.Exp2(fractionBits + float64(i)/float64(len(units)))))
	}
	return units
}()

// Watch counts the decisions of one stripe. The zero value is ready, as one of
// 64 stripes or more.
type Watch struct {
	left    int32 // decisions to skip before the next one to look at
	keys    int32 // how many a sketch keeps; 0: minKeys; none: the Watch is off
	sampler *sampler
}

// sampler is what a Watch has after its first decision.
type sampler struct {
	second   int64 // of the epoch, to which counts have decayed
	unit     int64 // the weight of a decision in that second
	since    int64 // when the span began, ns
	seen     int32 // decisions looked at in the span
	skipped  int32 // decisions skipped between the last one and the next
	weight   int64 // of the next one: 1 or every
	maxError int64 // how much sampling can have changed any count, at most
	random   uint64
	busy     sketch
	denied   sketch
}

// All stripes of a keyspace together keep some totalKeys, if that is between minKeys and maxKeys for each.
const (
	totalKeys = 1024
	minKeys   = 16
	maxKeys   = 64
)

// New makes the Watch of one of so many stripes, 1 or more.
//
// It takes 16 bytes until it is used. With 64 stripes, all of them together take 190 KB for keys of up to 32
// bytes, and at most 650 KB.
func New(stripes int) Watch {
	return Watch{keys: int32(min(max(totalKeys/stripes, minKeys), maxKeys))}
}

// disabled is the number of keys of a Watch that is off.
const disabled = -1

// Off makes a Watch that counts nothing and shows no keys. It is called for decisions like any other, and
// looks at one in two billion.
func Off() Watch { return Watch{keys: disabled} }

// Tick is called for each decision. If it returns true, call Observe with that decision.
func (w *Watch) Tick() bool {
	w.left--
	return w.left < 0
}

// Observe counts the decision at now on a key, and whether it was a refusal. The hash must have 64 bits and
// be unknown to clients, because two keys of one database with the same hash are counted as one. The key is
// copied.
//
// If time runs backwards, the latest time counts.
func (w *Watch) Observe(now int64, db uint8, hash uint64, key []byte, denied bool) {
	t := w.sampler
	if t == nil {
		if w.keys == disabled {
			w.left = math.MaxInt32
			return
		}
		t = &sampler{unit: fixedOne, weight: 1, random: hash}
		w.sampler = t
	}
	t.decay(now)
	// The skipped decisions counted 0 instead of 1, and this one counts weight.
	t.maxError += (int64(t.skipped) + t.weight - 1) * t.unit

	keys := max(int(w.keys), minKeys)
	t.busy.add(keys, db, hash, key, t.weight*t.unit)
	if denied {
		t.denied.add(keys, db, hash, key, t.weight*t.unit)
	}

	if uint64(now-t.since) >= samplingWindow { // also if time has run backwards
		t.since, t.seen = now, 0
	}
	t.seen++
	if t.seen < exactPerWindow {
		t.weight, t.skipped = 1, 0
	} else {
		t.weight, t.skipped = sampleEvery, t.randomSkipCount()
	}
	w.left = t.skipped
}

// Add counts n decisions on a key at once, of which denied were refusals. They are not sampled. See Observe.
func (w *Watch) Add(now int64, db uint8, hash uint64, key []byte, n, denied int64) {
	if w.keys == disabled || n == 0 {
		return
	}
	if w.sampler == nil {
		w.sampler = &sampler{unit: fixedOne, weight: 1, random: hash}
	}
	t, keys := w.sampler, max(int(w.keys), minKeys)
	t.decay(now)
	t.busy.add(keys, db, hash, key, n*t.unit)
	if denied > 0 {
		t.denied.add(keys, db, hash, key, denied*t.unit)
	}
}

// Top calls f with every key that is kept, in no order: the refused ones, or all. The counts are at now, as
// the package describes them. The key is valid only during the call.
func (w *Watch) Top(now int64, denied bool, f func(db uint8, key []byte, estimate, bound int64)) {
	t := w.sampler
	if t == nil {
		return
	}
	t.decay(now)
	s := &t.busy
	if denied {
		s = &t.denied
	}
	maxError := t.normalize(t.maxError) + int64(t.skipped)*fixedOne
	for i, c := range s.counts {
		n := t.normalize(c.n)
		estimate := roundFixedPoint(n)
		if estimate == 0 {
			continue
		}
		e := &s.entries[i]
		off := min(maxError, samplingErrorBound(n))
		low, high := roundFixedPoint(max(0, t.normalize(e.guaranteed)-off)), roundFixedPoint(n+off)
		f(e.db, e.key, estimate, max(estimate-low, high-estimate))
	}
}

// Reset forgets everything and frees the memory.
func (w *Watch) Reset() { *w = Watch{keys: w.keys} }

// Bytes is the memory of the Watch besides its own size.
func (w *Watch) Bytes() int {
	if w.sampler == nil {
		return 0
	}
	return int(unsafe.Sizeof(*w.sampler)) + w.sampler.busy.memoryUsage() + w.sampler.denied.memoryUsage()
}

// normalize converts a stored count to units of 1/one. It divides first to avoid an overflow.
func (t *sampler) normalize(n int64) int64 { return n/t.unit*fixedOne + n%t.unit*fixedOne/t.unit }

// decay ages all counts to the second of now. It is small enough to be inlined.
func (t *sampler) decay(now int64) {
	if second := now / int64(time.Second); second > t.second {
		t.advanceTo(second)
	}
}

func (t *sampler) advanceTo(second int64) {
	times := uint64(second/secondsPerHalfLife - t.second/secondsPerHalfLife)
	t.second = second
	t.unit = decayWeights[second%secondsPerHalfLife]
	if times == 0 {
		return
	}
	t.maxError >>= times
	t.busy.halveCounts(times)
	t.denied.halveCounts(times)
}

// randomSkipCount draws how many decisions to skip, so that each is looked at with a probability of 1/every, whatever the
// others were. With other gaps, some pattern of requests would be seen more or less often.
func (t *sampler) randomSkipCount() int32 {
	// A decision is looked at if its five random bits are zero. A number has twelve groups of five. The
	// subtraction marks the top bit of the first such group, and of none before it.
	const ones = 0x0084210842108421
	for n := int32(0); ; n += 12 {
		r := t.nextRandom()
		if zero := (r - ones) &^ r & (ones << 4); zero != 0 {
			return n + int32(bits.TrailingZeros64(zero)/5)
		}
	}
}

// nextRandom returns a random number: SplitMix64, by Steele, Lea and Flood.
func (t *sampler) nextRandom() uint64 {
	t.random += 0x9e3779b97f4a7c15
	z := t.random
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// samplingErrorBound is how far a count may be from what sampling made of it, n, by four
// standard deviations. Both are in units of 1/one.
//
// A sampled decision counts every or 0, with a mean of 1 and a variance of
// v = every−1. So a count c has a deviation of √(v·c) at most, and n ≥ c − 4√(v·c)
// solved for c is c ≤ n + 8v + 4√(v·n + 4v²).
func samplingErrorBound(n int64) int64 {
	const v = sampleEvery - 1
	n = n>>fractionBits + 1
	return (8*v + 4*sqrtUpperBound(v*n+4*v*v)) << fractionBits
}

// sqrtUpperBound returns the square root of x, which is 1 or more, rounded up, or 1 more than that.
func sqrtUpperBound(x int64) int64 {
	r := int64(1) << ((bits.Len64(uint64(x)) + 1) / 2)
	for {
		next := (r + x/r) / 2
		if next >= r {
			return r + 1
		}
		r = next
	}
}

// roundFixedPoint returns a count in whole decisions.
func roundFixedPoint(n int64) int64 { return (n + fixedOne/2) >> fractionBits }
