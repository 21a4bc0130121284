package introspect

import (
	"iter"
	"math/bits"
	"sync/atomic"
	"time"
)

// Usage counts how often one command ran and how long it took. times has a bucket for each range of times,
// and their sum is the number of calls. The zero value is ready. Any number of goroutines may use one.
type Usage struct {
	times    [timeBuckets]atomic.Int64
	Time     atomic.Int64 // ns, of all calls
	Failed   atomic.Int64 // calls that replied an error
	Rejected atomic.Int64 // refused before they ran, so they are not calls
}

// Usage returns each command that was called or refused, by its name.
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

// recordCalls counts n calls that took share ns each.
func (u *Usage) recordCalls(n, nsPerCall int64) {
	u.times[latencyBucketIndex(nsPerCall)].Add(n)
	u.Time.Add(n * nsPerCall)
}

// reset forgets everything. Calls at the same moment may be lost.
func (u *Usage) reset() {
	if u.Time.Swap(0)+u.Failed.Swap(0)+u.Rejected.Swap(0) == 0 && u.Calls() == 0 {
		return // memory that was never written to needs no space
	}
	for b := range u.times {
		u.times[b].Store(0)
	}
}

// Calls is how often the command ran.
func (u *Usage) Calls() int64 { return u.Within(1<<63 - 1) }

// Within counts the calls that took at most this long. It may miss some that took only a little less.
func (u *Usage) Within(limit time.Duration) (n int64) {
	for b := range u.times {
		if bucketUpperBound(b) <= int64(limit) {
			n += u.times[b].Load()
		}
	}
	return n
}

// Times are counted in buckets of 1, 2, 4, 8 … ns, each divided into eight. So a time is known to an eighth
// of itself. The last bucket has all times from two minutes on.
const (
	subBuckets  = 8
	timeBuckets = 34*subBuckets + subBuckets
)

// latencyBucketIndex returns the bucket of a time in ns, from 0.
func latencyBucketIndex(ns int64) int {
	v := uint64(max(ns, 0))
	if v < 2*subBuckets {
		return int(v)
	}
	e := bits.Len64(v) - 4 // v>>e is 8 to 15
	return min(e*subBuckets+int(v>>e), timeBuckets-1)
}

// bucketUpperBound returns the longest time in ns of the bucket. The last one also has longer times.
func bucketUpperBound(bucket int) int64 {
	if bucket < 2*subBuckets {
		return int64(bucket)
	}
	e := bucket/subBuckets - 1
	return int64(bucket%subBuckets+subBuckets+1)<<e - 1
}

// latencyQuantile returns a time in ns that the fraction q of all calls, 0 to 1, did not exceed. It is the end of a
// bucket, so it may be an eighth too long, but never too short.
func (u *Usage) latencyQuantile(q float64) int64 {
	var t Times
	t.add(u)
	return t.Quantile(q)
}

// Times counts calls by how long they took.
type Times [timeBuckets]int64

// DecisionTimes returns those of all decisions since the start, by commands and over HTTP.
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

// Since returns the calls that are not in before.
func (t *Times) Since(before *Times) (since Times) {
	for b := range t {
		since[b] = max(0, t[b]-before[b]) // CONFIG RESETSTAT starts again at 0
	}
	return since
}

// Quantile returns a time in ns that the fraction q of the calls, 0 to 1, did not exceed, or 0 without calls.
func (t *Times) Quantile(q float64) int64 {
	calls := int64(0)
	for _, n := range t {
		calls += n
	}
	rank := max(int64(q*float64(calls)+0.999999), 1)
	for b, n := range t {
		rank -= n
		if n > 0 && rank <= 0 {
			return bucketUpperBound(b)
		}
	}
	return 0
}
