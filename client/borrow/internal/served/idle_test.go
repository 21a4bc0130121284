package served

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/stint-dev/stint/client/borrow"
)

// A tenant that is over its own limit must not hold the tokens of a limit that it shares with others.
func TestARefusedTakeAllIsNoDemandForTheOtherLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, "POLICY SET global 10000 10000/s", "POLICY SET tenant 100 100/s")
		fleet, local := w.fleet(8), 0
		for range 5000 { // 16,000 requests a second, of which 10 may pass
			<-time.After(time.Millisecond)
			for i := range 16 {
				if fleet[i%8].TakeAll([]Request{{Key: Key{Policy: "global", Key: "k"}, Cost: 10}, {Key: Key{Policy: "tenant", Key: "k"}, Cost: 10}}) {
					local++
				}
			}
		}
		if i := w.inspect("global:k"); i.Lent > 1000 {
			t.Errorf("%d of 10000 tokens lie idle in loans, and %d are free", i.Lent, i.Remaining)
		}
		if local < 76_000 {
			t.Errorf("only %d of 80000 decisions were local", local)
		}
	})
}

// A process that is paused between a reply and the next look at the clock has not seen a slow server.
func TestAPauseIsNoRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, pauses := newWorld(t, 1, "POLICY SET api 10000 10000/s"), time.Now().Add(time.Second)
		woken := pauses.Add(time.Minute)
		b := New(func(ctx context.Context, commands [][]string) []any {
			replies := w.send(ctx, commands)
			if time.Now().After(pauses) {
				<-time.After(time.Until(woken))
			}
			return replies
		})
		defer b.Close()
		for time.Now().Before(woken.Add(time.Second)) {
			<-time.After(5 * time.Millisecond)
			b.Take(&Request{Key: Key{Policy: "api", Key: "k"}, Cost: 1})
		}
		if i := w.inspect("api:k"); i.ResetMs > 10_000 {
			t.Errorf("if the borrower dies now, its %d tokens are gone for %d ms", i.Lent, i.ResetMs)
		}
	})
}
