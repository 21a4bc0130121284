package borrow

import (
	"testing"
	"time"
)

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
