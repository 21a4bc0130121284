package borrow

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

// Tests that need a server are in internal/served.

var hot = Key{Policy: "api", Key: "k"}

// lend replies to BORROW like a server with an endless bucket for the policy api, and no loans for any other.
func lend(_ context.Context, commands [][]string) (replies []any) {
	for _, args := range commands {
		var total, horizonMs int64
		if args[1] == hot.Policy {
			total, _ = strconv.ParseInt(args[4], 10, 64)
			total += optionValue(args, "USED") + optionValue(args, "BACK")
			horizonMs = 100
		}
		replies = append(replies, []any{total, int64(10_000), int64(10_000), int64(0), int64(1), "ok", horizonMs})
	}
	return replies
}

func optionValue(args []string, name string) (n int64) {
	if i := slices.Index(args, name); i >= 0 {
		n, _ = strconv.ParseInt(args[i+1], 10, 64)
	}
	return n
}

func withLender(t *testing.T, test func(*testing.T, *Borrower)) {
	synctest.Test(t, func(t *testing.T) {
		b := New(lend)
		defer b.Close()
		test(t, b)
	})
}

// ask makes a request each millisecond, and reports whether the last one was allowed from a loan.
func ask(b *Borrower, k Key, length time.Duration) (allowed bool) {
	for range length / time.Millisecond {
		<-time.After(time.Millisecond)
		r := Request{Key: k, Cost: 1}
		allowed = b.Take(&r) && r.Allowed == 1
	}
	return allowed
}

func warm(t *testing.T, b *Borrower, k Key) {
	t.Helper()
	if !ask(b, k, time.Second) {
		t.Fatalf("a hot key has no loan: %+v", b.Stats())
	}
}

func (b *Borrower) snapshot() []*loan {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.loans
}

func TestAKeyLeavesTheTableAtTheEnd(t *testing.T) {
	for name, end := range map[string]func(*Borrower){
		"Close":   (*Borrower).Close,
		"silence": func(*Borrower) { <-time.After(400 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			withLender(t, func(t *testing.T, b *Borrower) {
				warm(t, b, hot)
				end(b)
				<-time.After(time.Duration(forgetIdle + 2*idleCheckInterval))
				if ask(b, hot, time.Millisecond) || len(b.snapshot()) > 0 {
					t.Errorf("the key is not forgotten: %+v", b.Stats())
				}
			})
		})
	}
}
