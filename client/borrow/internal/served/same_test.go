package served

import (
	"testing"
	"time"

	. "github.com/stint-dev/stint/client/borrow"
)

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
		if c := w.stats("api"); c.Spent != b.Stats().Allowed-1 || c.Lent != c.Spent+c.Returned {
			t.Errorf("the server has counted %+v, the borrower %+v", c, b.Stats())
		}
	}, api)
}
