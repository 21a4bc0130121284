package introspect

import (
	"maps"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

func TestTimeBucketsAreAnEighthWide(t *testing.T) {
	for b := range timeBuckets - 1 {
		end := bucketUpperBound(b)
		if latencyBucketIndex(end) != b || latencyBucketIndex(end+1) != b+1 {
			t.Fatalf("bucket %d ends at %d: %d is in %d, the next in %d", b, end, end, latencyBucketIndex(end), latencyBucketIndex(end+1))
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		ns := rapid.Int64Range(0, bucketUpperBound(timeBuckets-1)).Draw(t, "ns")
		end := bucketUpperBound(latencyBucketIndex(ns))
		if end < ns || end-ns > ns/subBuckets {
			t.Fatalf("%d is said to be %d", ns, end)
		}
	})
	if latencyBucketIndex(1<<62) != timeBuckets-1 || latencyBucketIndex(-1) != 0 {
		t.Error("what is out of range is not in the outer buckets")
	}
	if end := bucketUpperBound(timeBuckets - 2); end < 120e9 {
		t.Errorf("the last bucket begins at %d ns, want two minutes or more", end+1)
	}
}

func TestQuantileIsNeverBelowTheTruth(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		times := rapid.SliceOfN(rapid.Int64Range(0, 1e10), 1, 200).Draw(t, "times")
		q := rapid.SampledFrom([]float64{0.5, 0.99, 0.999}).Draw(t, "q")
		var u Usage
		for _, ns := range times {
			u.recordCalls(1, ns)
		}
		got := u.latencyQuantile(q)
		within := 0
		for _, ns := range times {
			if ns <= got {
				within++
			}
		}
		if float64(within) < q*float64(len(times)) {
			t.Fatalf("%v of %v is said to be %d, only %d are within", q, times, got, within)
		}
	})
}

func TestCountsOfManyConnectionsAddUp(t *testing.T) {
	s := newServer()
	var wg sync.WaitGroup
	for id := range uint64(100) {
		wg.Go(func() {
			conn := s.NewConn(id, "", "")
			r := requests(t, "EXISTS a", "EXISTS b")
			for i := range int64(100) {
				s.Observe(&conn, r, 0, 2000)
				s.AddCommands(len(r))
				if i == 50 {
					s.mergeUsageStripes()
				}
				if total := s.TotalCommands(); total < 2*(i+1) {
					t.Errorf("%d commands in all, after %d of one connection", total, 2*(i+1))
				}
			}
		})
	}
	wg.Wait()
	if got := maps.Collect(s.Usage())["exists"]; got.Calls() != 20_000 || got.Time.Load() != 20_000_000 || s.TotalCommands() != 20_000 {
		t.Errorf("%d calls in %d ns, and %d commands", got.Calls(), got.Time.Load(), s.TotalCommands())
	}
}
