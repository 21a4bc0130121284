package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

func parsed(t *testing.T, spec string) Policy {
	t.Helper()
	p, err := policy.Parse([]byte("p"), bytes.Fields([]byte(spec)))
	if err != nil {
		t.Fatal(err)
	}
	return NewPolicy(p)
}

// TestTheWaitAfterAChangedLimitIsTrue changes the limit of a key that is refused. The next request must pass after the
// wait, also if all before it were refused.
func TestTheWaitAfterAChangedLimitIsTrue(t *testing.T) {
	for _, c := range []struct{ before, after string }{
		{"token-bucket 10 10/d", "token-bucket 10 10/m"},
		{"leaky-bucket 10 10/d", "leaky-bucket 10 10/m"},
		{"fixed-window 100 30d", "fixed-window 10 1d"},
		{"sliding-window 100 30d", "sliding-window 10 1d"},
		{"sliding-log 100 30d", "sliding-log 10 1d"},
		{"calendar-window 100 month", "calendar-window 10 day"},
	} {
		for _, all := range []bool{false, true} {
			for _, cost := range []int64{0, 1} {
				t.Run(c.after, func(t *testing.T) {
					eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
						before, after, now := parsed(t, c.before), parsed(t, c.after), time.Date(2026, 6, 3, 12, 0, 0, 0, time.UTC).UnixNano()
						run(now, func(tx *Tx) {
							for range 3 {
								if _, err := tx.Limit(&before, []byte("k"), 5, limit.Force, nil); err != nil {
									t.Fatal(err)
								}
							}
						})
						for refused := 0; ; refused++ {
							r := Request{Policy: &after, Key: []byte("k"), Cost: cost}
							run(now, func(tx *Tx) {
								var err error
								if all {
									list := []Request{r}
									_, err = tx.LimitAll(list)
									r = list[0]
								} else {
									r.Decision, err = tx.Limit(&after, r.Key, cost, limit.Consume, nil)
								}
								if err != nil {
									t.Fatal(err)
								}
							})
							if r.Allowed > 0 && refused == 1 {
								return
							} else if r.Allowed > 0 || refused > 0 {
								t.Fatalf("LimitAll: %v, cost %d, after %d refusals: %+v", all, cost, refused, r.Decision)
							}
							now += r.WaitMs * 1_000_000
						}
					})
				})
			}
		}
	}
}
