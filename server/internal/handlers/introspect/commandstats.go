package introspect

import (
	"iter"
	"math/bits"
	"sync/atomic"
	"time"
)

// Usage holds the call statistics of one command. times is a latency histogram, whose buckets sum to the number of
// calls. The zero value is ready to use, and is safe for concurrent use.
type Usage struct {
	times    [timeBuckets]atomic.Int64
	Time     atomic.Int64 // total duration of all calls, in ns
	Failed   atomic.Int64 // calls that returned an error reply
	Rejected atomic.Int64 // commands rejected before running; not counted as calls
}

// Usage yields the name and statistics of each command that has been called or rejected.
func (s *Server) Usage() iter.Seq2[string, *Usage] {
	return func(yield func(string, *Usage) bool) {
		s.mergeUsageStripes()
		for i := range s.usage {
			if u := &s.usage[i]; u.Calls()+u.Rejected.Load() > 0 && !yield(s.Commands.All[i].FullName(), u) {
				return
			}
		}
	}
}

// recordCalls counts n calls that took nsPerCall each.
func (u *Usage) recordCalls(n, nsPerCall int64) {
	u.times[latencyBucketIndex(nsPerCall)].Add(n)
	u.Time.Add(n * nsPerCall)
}

// reset zeroes the statistics. Concurrent calls may go uncounted.
func (u *Usage) reset() {
	if u.Time.Swap(0)+u.Failed.Swap(0)+u.Rejected.Swap(0) == 0 && u.Calls() == 0 {
		return // already zero; writing to untouched pages would make them use physical memory
	}
	for b := range u.times {
		u.times[b].Store(0)
	}
}

// Calls is how often the command ran.
func (u *Usage) Calls() int64 { return u.Within(1<<63 - 1) }

// Within returns the number of calls that took at most limit. It counts whole buckets, so it may miss calls just
// below limit.
func (u *Usage) Within(limit time.Duration) (n int64) {
	for b := range u.times {
		if bucketUpperBound(b) <= int64(limit) {
			n += u.times[b].Load()
		}
	}
	return n
}

// The latency histogram has power-of-two ranges (1, 2, 4, 8 … ns), each split into eight buckets, so the relative
// error is at most 1/8. The last bucket holds all durations above about two minutes.
const (
	subBuckets  = 8
	timeBuckets = 34*subBuckets + subBuckets
)

// latencyBucketIndex returns the zero-based histogram bucket for a duration in ns.
func latencyBucketIndex(ns int64) int {
	v := uint64(max(ns, 0))
	if v < 2*subBuckets {
		return int(v)
	}
	e := bits.Len64(v) - 4 // v>>e is 8 to 15
	return min(e*subBuckets+int(v>>e), timeBuckets-1)
}

// bucketUpperBound returns a bucket's inclusive upper bound in ns. The last bucket also counts longer durations.
func bucketUpperBound(bucket int) int64 {
	if bucket < 2*subBuckets {
		return int64(bucket)
	}
	e := bucket/subBuckets - 1
	return int64(bucket%subBuckets+subBuckets+1)<<e - 1
}

// latencyQuantile returns the q-quantile of the latency in ns, for q from 0 to 1. The result is a bucket's upper
// bound, so it overestimates by up to 1/8.
func (u *Usage) latencyQuantile(q float64) int64 {
	var t Times
	t.add(u)
	return t.Quantile(q)
}

// Times is a latency histogram.
type Times [timeBuckets]int64

// DecisionTimes returns the cumulative latency histogram of all checks, from both commands and HTTP. CONFIG
// RESETSTAT clears the commands' part.
func (s *Server) DecisionTimes() (t Times) {
	s.mergeUsageStripes()
	for i := range s.usage {
		if s.Commands.All[i].Policies != nil {
			t.add(&s.usage[i])
		}
	}
	t.add(&s.HTTP)
	return t
}

func (t *Times) add(u *Usage) {
	for b := range t {
		t[b] += u.times[b].Load()
	}
}

// Since returns the histogram of the calls made between an earlier snapshot and t.
func (t *Times) Since(before *Times) (since Times) {
	for b := range t {
		since[b] = max(0, t[b]-before[b]) // the difference can be negative after CONFIG RESETSTAT
	}
	return since
}

// Quantile returns the q-quantile of the latency in ns, for q from 0 to 1. It returns 0 if there were no calls.
func (t *Times) Quantile(q float64) int64 {
	calls := int64(0)
	for _, n := range t {
		calls += n
	}
	rank := max(int64(float64(q*float64(calls))+0.999999), 1) // the conversion prevents a fused multiply-add
	for b, n := range t {
		rank -= n
		if n > 0 && rank <= 0 {
			return bucketUpperBound(b)
		}
	}
	return 0
}
