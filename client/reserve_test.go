package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// What reservations charge on real nodes is tested in cmd/stint/e2e/cluster.

// byCommand answers by the name of the command.
func byCommand(replies map[string]any) func([]string) any {
	return func(args []string) any { return replies[args[0]] }
}

func TestReserveRejectsWrongCalls(t *testing.T) {
	bubble(t, Options{Mode: Open}, always([]any{1, 10, 9, 0, 600, "ok"}), func(t *testing.T, f *fake, c *Client) {
		one := For("p", "k")
		for i, requests := range [][]Request{nil, {For("p", "k", ID("a"))}, {For("p", "k", TTL(time.Hour))}, {For("p", "k", Peek())}, {one, For("q", "k", Force())}} {
			if r, err := c.Reserve(t.Context(), requests); err == nil || r.Cancel() != nil {
				t.Errorf("requests %d: %+v, %v", i, r, err)
			}
		}
		if _, err := c.Reserve(t.Context(), []Request{one}, Cost(5000)); err == nil {
			t.Error("a Cost outside For is ignored")
		}
		r, _ := c.Reserve(t.Context(), []Request{one}, ID("a"), MaxWait(-1))
		if r.Settle(t.Context(), 1, 2) == nil || r.Settle(t.Context(), -1) == nil || c.Settle(t.Context(), "a") == nil || r.Cancel() != nil {
			t.Error("wrong costs are accepted")
		}
		if sent := f.took(); !slices.Equal(sent, []string{"LIMIT p k 1 ID a MAXWAIT 0 TTL 600000ms"}) {
			t.Errorf("sent %q", sent)
		}
	})
}

func TestADenialBetweenShardsIsCancelled(t *testing.T) {
	row := func(allowed int, rest ...any) []any { return append([]any{"p", allowed, 9, 0, 0, 600}, rest...) }
	denial := []any{0, 3, 600, []any{row(1, "ok"), row(1, "ok"), row(1, "ok", nil), row(0, "quota")}}
	race := []any{0, 3, 600, []any{row(1, "repeat"), row(1, "ok"), row(1, "ok", nil), row(0, "quota")}}
	checks, others := inTurn(race, denial, race), byCommand(map[string]any{"SETTLE": 1, "LIMIT": row(1, "ok", nil)[1:], "RELEASE": 1})
	replies := func(args []string) any {
		if args[0] == "LIMITALL" {
			return checks(args)
		}
		return others(args)
	}
	bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
		after := func(key string, options ...Option) string {
			r, err := c.Reserve(t.Context(), []Request{For("took", key), For("checked", key), For("lease", key), For("denies", key)}, options...)
			if err != nil || r.Allowed || !errors.Is(r.Settle(t.Context(), 1, 1, 1, 1), ErrNoReceipt) {
				t.Fatalf("Reserve = %+v, %v", r, err)
			}
			synctest.Wait()
			return strings.ReplaceAll(strings.Join(slices.Sorted(slices.Values(f.took()[1:])), "; "), r.ID, "x")
		}
		if got := after("k"); got != "LIMIT lease k 0 PEEK ID x; RELEASE lease:k x; SETTLE took:k x 0" {
			t.Errorf("sent %s", got)
		}
		if got := after("{k}") + after("k", ID("mine")); got != "" || c.Stats() != (Stats{Refused: 3}) {
			t.Errorf("for one slot, or the caller's ID: sent %s, %+v", got, c.Stats())
		}
	})
}

func TestSettleDoesNotWaitForAShardInItsFailureMode(t *testing.T) {
	open := []any{"down", 1, 9, 0, 0, 0, "open"}
	replies := byCommand(map[string]any{"LIMITALL": []any{1, -1, 0, []any{open, []any{"up", 1, 9, 8, 0, 600, "ok"}}}, "LIMIT": open[1:], "SETTLE": 1})
	bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
		r, _ := c.Reserve(t.Context(), []Request{For("down", "k"), For("up", "k")}, ID("a"))
		err := r.Settle(t.Context(), 2, 3)
		sent := slices.Compact(slices.Sorted(slices.Values(f.took()[1:]))) // the keys are settled concurrently
		if err != nil || !slices.Equal(sent, []string{"LIMIT down k 0 FORCE ID a TTL 600001ms", "SETTLE up:k a 3"}) {
			t.Errorf("Settle = %v, and sent %q", err, sent)
		}
	})
}

func TestAClaimLastsAsLongAsTheReservation(t *testing.T) {
	for ttl, want := range map[time.Duration]string{time.Second: "30000ms", time.Hour: "3600001ms", 24 * time.Hour: "86400000ms"} {
		bubble(t, Options{Mode: Open}, always(failure("CLUSTERDOWN no leader")), func(t *testing.T, f *fake, c *Client) {
			r, _ := c.Reserve(t.Context(), []Request{For("p", "k")}, ID("a"), TTL(ttl))
			f.set(false, inTurn([]any{1, 9, 9, 0, 0, "ok"}, 1))
			err := r.Settle(t.Context(), 7)
			if sent := f.took()[1:]; err != nil || !slices.Equal(sent, []string{"LIMIT p k 0 FORCE ID a TTL " + want, "SETTLE p:k a 7"}) {
				t.Errorf("TTL %v: Settle = %v, and sent %q", ttl, err, sent)
			}
		})
	}
}

func TestSettleSendsEachKeyByItselfAfterAFailure(t *testing.T) {
	row := []any{"p", 1, 9, 8, 0, 600, "ok"}
	bubble(t, Options{}, always([]any{1, -1, 0, []any{row, row, row}}), func(t *testing.T, f *fake, c *Client) {
		r, _ := c.Reserve(t.Context(), []Request{For("up", "k"), For("down", "k"), For("up", "k")}, ID("a"))
		f.set(false, func(args []string) any {
			if slices.Contains(args, "down:k") {
				return failure("CLUSTERDOWN no leader")
			}
			return 1
		})
		err := r.Settle(t.Context(), 1, 2, 3)
		time.Sleep(time.Minute)
		sent := slices.DeleteFunc(f.took()[1:], func(s string) bool { return s == "SETTLE down:k a 2" })
		if err != nil || !slices.Equal(sent, []string{"SETTLE up:k a 4 down:k a 2", "SETTLE up:k a 4"}) {
			t.Errorf("Settle = %v, and sent %q", err, sent)
		}
		f.set(false, always(1))
		time.Sleep(time.Minute)
		if err := r.Settle(t.Context(), 1, 9, 3); !errors.Is(err, ErrConflict) || !slices.Equal(f.took(), []string{"SETTLE down:k a 2"}) {
			t.Errorf("at another cost: %v, or the other limit was not settled", err)
		}
		if err := r.Settle(t.Context(), 1, 2, 3); err != nil || f.took() != nil {
			t.Errorf("at the same costs: %v, or they were sent again", err)
		}
	})
}

func TestCancelKeepsTheChargeOfALimitWithoutACost(t *testing.T) {
	row := []any{"p", 1, 9, 8, 0, 600, "ok"}
	for want, requests := range map[string][]Request{
		"SETTLE login:k a 1":                 {For("login", "k")},
		"SETTLE login:k a 0":                 {For("login", "k", Cost(1))},
		"SETTLE requests:k a 1 tokens:k a 0": {For("requests", "k"), For("tokens", "k", Cost(500))},
	} {
		replies := byCommand(map[string]any{"LIMIT": row[1:], "LIMITALL": []any{1, -1, 0, []any{row, row}}, "SETTLE": 1})
		bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
			r, _ := c.Reserve(t.Context(), requests, ID("a"))
			if err, sent := r.Cancel(), f.took(); err != nil || sent[1] != want {
				t.Errorf("Cancel = %v, and sent %q; want %s", err, sent, want)
			}
		})
	}
}

func TestReserveSleepsForTheDelay(t *testing.T) {
	rows := []any{[]any{"p", 1, 9, 8, 10_000, 10_000, "ok"}, append([]any{"p"}, leaseReply...)}
	replies := byCommand(map[string]any{"LIMITALL": []any{1, -1, 10_000, rows}, "RENEW": 1, "SETTLE": 1})
	requests := []Request{For("paced", "k"), For("jobs", "k")}
	bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
		began := time.Now()
		r, err := c.Reserve(t.Context(), requests)
		if took := time.Since(began); err != nil || took != 10*time.Second || r.Delay != 0 || r.Each[0].Delay != 0 {
			t.Fatalf("Reserve = %+v, %v after %v", r, err, took)
		}
		if err := r.Hold(t.Context(), work(0)); err != nil {
			t.Errorf("the lease has not outlasted the delay: %v", err)
		}
	})
	bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		r, err := c.Reserve(ctx, requests)
		time.Sleep(time.Minute)
		sent := f.took()
		id := strings.Fields(sent[0])[5]
		want := []string{"SETTLE jobs:k " + id + " 0", "SETTLE paced:k " + id + " 0"}
		if r != nil || err != context.DeadlineExceeded || !slices.Equal(slices.Sorted(slices.Values(sent[1:])), want) {
			t.Errorf("Reserve = %+v, %v, and sent %q", r, err, sent)
		}
	})
}
