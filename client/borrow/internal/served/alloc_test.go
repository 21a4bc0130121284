//go:build !race

package served

import (
	"testing"
	"time"

	. "github.com/stint-dev/stint/client/borrow"
)

func TestRequestsAllocateNothing(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		other := Key{Policy: "api", Key: "other", From: "192.0.2.1"}
		askAll(b, time.Second, func(int) []Request { return []Request{{Key: hot, Cost: 1}, {Key: other, Cost: 1}} })
		if n := testing.AllocsPerRun(5, func() {
			if !b.Take(&Request{Key: hot, Cost: 1}) || !b.TakeAll([]Request{{Key: hot, Cost: 1}, {Key: other, Cost: 1}}) || b.Take(&Request{Cost: 1}) {
				t.Error("a hot key is not local, or a cold one is")
			}
		}); n != 0 {
			t.Errorf("%v allocations", n)
		}
	}, api)
}
