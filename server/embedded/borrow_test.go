package embedded

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// untilLocal asks until a loan answers.
func untilLocal(t *testing.T, ask func() (client.Result, error)) (last client.Result, allowed int64) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !last.Local; allowed++ {
		time.Sleep(time.Millisecond) // virtual
		var err error
		if last, err = ask(); err != nil || !last.Allowed || time.Now().After(deadline) {
			t.Fatalf("after %d requests: %+v, %v", allowed, last, err)
		}
	}
	return last, allowed
}

func TestTheGoClientBorrows(t *testing.T) {
	for _, name := range []string{"dial", "direct"} {
		t.Run(name, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
				const burst = 1_000_000_000
				s := start(t, Config{Durability: DurabilityNone})
				o := map[string]client.Options{"dial": {Dial: s.Dial}, "direct": {Direct: s}}[name]
				do(t, redisOf(t, s), "POLICY", "SET", name, burst, "1/s", "BORROW", "1m")
				o.Borrow, o.Timeout = true, time.Minute
				c, ctx := clientOf(t, o), t.Context()

				r, single := untilLocal(t, func() (client.Result, error) { return c.Limit(ctx, name, "k", client.Cost(3)) })
				if r.Granted != 3 || r.Reason != "ok" || r.Limit != burst || r.Remaining > burst-3 || r.ResetAfter <= 0 {
					t.Errorf("%+v", r)
				}
				if r, err := c.Limit(ctx, name, "k", client.Peek()); err != nil || r.Local {
					t.Errorf("Peek: %+v, %v", r, err)
				}
				// The tokens go back to the loan, unless a renewal has just reported them.
				for back := (client.Result{}); !back.Local; single++ {
					r, _ := c.Limit(ctx, name, "k", client.Cost(3))
					back, _ = c.Refund(ctx, name+":k", 3, client.Of(r))
					if !r.Allowed || !back.Allowed {
						t.Fatalf("%+v is refunded with %+v", r, back)
					}
				}
				_, both := untilLocal(t, func() (client.Result, error) {
					all, _, err := c.LimitAll(ctx, client.For(name, "k"), client.For(name, "j", client.Cost(2)))
					return all, err
				})

				limited := httplimit.New(c, name, httplimit.Address())(http.NotFoundHandler())
				_, served := untilLocal(t, func() (client.Result, error) {
					before, w := c.Stats().Loans.Allowed, httptest.NewRecorder()
					limited.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
					return client.Result{Allowed: w.Code == 404 && w.Header().Get("RateLimit") != "", Local: c.Stats().Loans.Allowed > before}, nil
				})

				if err := c.Close(); err != nil {
					t.Fatal(err)
				}
				if got := c.Stats(); got.Allowed != single+1+both+served || got.Loans.Tokens != 0 {
					t.Errorf("%+v", got)
				}
				for _, p := range s.ks.PolicyStats() {
					if p.Name == name && (p.Units != 3*(single-1)+3*both+served || p.Lent != p.Spent+p.Returned) {
						t.Errorf("after %d, %d and %d requests: %+v", single, both, served, p)
					}
				}
			})
		})
	}
}
