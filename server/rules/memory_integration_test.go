//go:build integration && !race

package rules

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/stint-dev/stint/server/internal/memlimit"
)

func liveHeap() int64 {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64())
}

// peakHeap returns by how many bytes f raises the live heap at most, as far as frequent collections see it.
func peakHeap(f func() any) int64 {
	defer debug.SetGCPercent(debug.SetGCPercent(20))
	runtime.GC()
	before, stop, sampled := liveHeap(), make(chan struct{}), make(chan int64)
	go func() {
		for peak := before; ; runtime.Gosched() {
			peak = max(peak, liveHeap())
			select {
			case <-stop:
				sampled <- max(peak, liveHeap())
				return
			default:
			}
		}
	}()
	result := f()
	runtime.GC()
	close(stop)
	peak := <-sampled
	runtime.KeepAlive(result)
	return peak - before
}

// A server leaves half as much again free, for garbage and requests. What is allocated during a collection counts as
// live, so the heap is measured too high.
func TestChargesCoverTheHeap(t *testing.T) {
	for _, s := range shapes {
		size := 96 << 10
		if s.name == repeated.name {
			size = 12 << 10
		}
		files, budget := s.files(size), &memlimit.Budget{Room: memlimit.Unbounded}
		heap := peakHeap(func() any {
			p, err := ParseWithin(budget, s.kind, files)
			if (err == nil) != s.valid {
				t.Errorf("%s: %v", s.name, err)
			}
			return p
		})
		t.Logf("%-24s heap %4d, charged %4d bytes for each of the file", s.name, heap/int64(size), budget.Peak()/int64(size))
		if heap > 2*budget.Peak() || budget.Peak() > 5*heap {
			t.Errorf("%s: %d bytes are charged for a heap of %d", s.name, budget.Peak(), heap)
		}
	}
}
