package borrow

import (
	"fmt"
	"testing"
	"time"
)

func TestKeysThatCannotBorrowLeaveRoom(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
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
	}, api, "POLICY SET user 20 100/m")
}

func (b *Borrower) snapshot() []*loan {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.loans
}

func TestARefundIsLocalUntilItsTokensAreReported(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		ask(b, hot, 1050*time.Millisecond)
		early, _ := ask(b, hot, trip)
		ask(b, hot, horizon)
		late, _ := ask(b, hot, 2*trip)
		if b.Refund(&early) || !b.Refund(&late) || late.Limit != 10_000 {
			t.Fatalf("%+v, %+v", early, late)
		}
		late.Cost = 1000
		if b.Refund(&late) {
			t.Error("more is given back than was taken")
		}
		b.Close()
		if c := w.ks.PolicyStats()[0]; c.Spent != b.Stats().Allowed-1 || c.Lent != c.Spent+c.Returned {
			t.Errorf("the server has counted %+v, the borrower %+v", c, b.Stats())
		}
	}, api)
}
