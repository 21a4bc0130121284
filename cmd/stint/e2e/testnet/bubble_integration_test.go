//go:build integration

package testnet

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// On several processors, this crashes the race detector: see Bubble.
func TestTimersOfABubbleCanFireAtOnce(t *testing.T) {
	Bubble(t, func(t *testing.T, _ *Network) {
		const goroutines, timers = 8, 5000
		var fired atomic.Int64
		var all sync.WaitGroup
		for range goroutines {
			all.Go(func() {
				for range timers {
					<-time.After(0)
					fired.Add(1)
				}
			})
		}
		all.Wait()
		if got := fired.Load(); got != goroutines*timers {
			t.Errorf("%d timers have fired", got)
		}
	})
}
