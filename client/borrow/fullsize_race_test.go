//go:build integration

package borrow

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestColdKeysCostNothingAndHotOnesAreBounded(t *testing.T) {
	withLender(t, func(t *testing.T, b *Borrower) {
		for i := range 200_000 {
			b.Take(&Request{Key: Key{Policy: "api", Key: fmt.Sprint(i / 3)}, Cost: 1})
			if i%1000 == 0 {
				ask(b, hot, time.Millisecond)
			}
		}
		if s := b.Stats(); len(b.snapshot()) != 1 || s.Keys != 1 {
			t.Errorf("%d keys are known: %+v", len(b.snapshot()), s)
		}
		for i := range 3 * maxKeys * hotRequests {
			b.Take(&Request{Key: Key{Policy: "api", Key: fmt.Sprint("hot", i/(hotRequests+4))}, Cost: 1})
			if i%100 == 0 {
				synctest.Wait() // the worker does not hold the lock
			}
		}
		ask(b, Key{Policy: "api", Key: strings.Repeat("k", 1<<20)}, 20*time.Millisecond)
		synctest.Wait()
		if len(b.snapshot()) != maxKeys {
			t.Errorf("%d keys are known", len(b.snapshot()))
		}
	})
}

func TestKeysThatCannotBorrowLeaveRoom(t *testing.T) {
	withLender(t, func(t *testing.T, b *Borrower) {
		each := func(requests int) {
			for i := range maxKeys + 500 {
				r := Request{Key: Key{Policy: "user", Key: fmt.Sprint(i)}, Cost: 1}
				for range requests {
					b.Take(&r)
				}
				if i%100 == 0 {
					<-time.After(10 * time.Millisecond)
				}
			}
		}
		for each(hotRequests); len(b.snapshot()) > 0; each(1) {
			if time.Since(b.epoch) > 6*time.Second {
				t.Fatalf("%d keys with a request a second are still known", len(b.snapshot()))
			}
		}
		warm(t, b, hot)
	})
}
