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

// The tests of Wait against real nodes are in server/embedded and cmd/stint/e2e/cluster.

func waitForLimit(ctx context.Context, c *Client, key string, longest time.Duration) (Result, error) {
	return Wait(ctx, longest, func(ctx context.Context) (Result, error) { return c.Limit(ctx, "p", key) })
}

var waitedOutages = map[string]func([]string) any{
	"no quorum":   always(noQuorum),
	"lost reply":  always(lostReply),
	"lost shard":  always(lostShard),
	"silence":     always(silence{}),
	"full memory": always(full),
	"fail open":   failOpen,
	"fail closed": always([]any{0, 5, 0, 1000, 0, "closed"}),
}

func TestWaitWaitsThroughAnOutage(t *testing.T) {
	watchLosses(t)
	for name, outage := range waitedOutages {
		for _, o := range []Options{{}, {Mode: Open}, {Mode: Closed}, {Retry: 5 * time.Second}, {Mode: Policy, Retry: 5 * time.Second}} {
			bubble(t, o, outage, func(t *testing.T, f *fake, c *Client) {
				began := time.Now()
				r, err := waitForLimit(t.Context(), c, "k", 7*time.Second)
				if late := time.Since(began) - 7*time.Second; r.Allowed || !errors.Is(err, ErrUnavailable) || late < 0 || late > c.timeout {
					t.Errorf("%s, mode %v: got %+v, %v, %v late", name, o.Mode, r, err, late)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := waitForLimit(ctx, c, "k", 0); !errors.Is(err, ErrUnavailable) {
					t.Errorf("%s, mode %v: at the context's deadline, got %v", name, o.Mode, err)
				}
				time.AfterFunc(8*time.Second, func() { f.set(false, always(allowedRow)) })
				if r, err := waitForLimit(t.Context(), c, "k", 0); err != nil || r.Reason != "ok" {
					t.Errorf("%s, mode %v: after the outage, got %+v, %v", name, o.Mode, r, err)
				}
			})
		}
	}
}

func TestWhatEndsAWaitInAnOutage(t *testing.T) {
	row := func(allowed int, reason string) []any { return []any{"p", allowed, 5, 0, -1 + allowed, 600, reason} }
	limitAll := func(ctx context.Context, c *Client) (Result, error) {
		all, _, err := c.LimitAll(ctx, For("p", "a"), For("p", "b"))
		return all, err
	}
	throttle := func(ctx context.Context, c *Client) (Result, error) { return c.Throttle(ctx, "k", 10, "1/s") }
	reserve := func(ctx context.Context, c *Client) (Result, error) {
		r, err := c.Reserve(ctx, []Request{For("p", "k")})
		if err != nil {
			return Result{}, err
		}
		return r.Result, nil
	}
	for name, x := range map[string]struct {
		mode   Mode
		ask    func(context.Context, *Client) (Result, error)
		reply  any
		reason string // "" for an error
		waits  bool
	}{
		"the client's mode Local":  {mode: Local, ask: throttle, reply: noQuorum, reason: "local"},
		"a node's mode local":      {ask: reserve, reply: row(1, "local")[1:], reason: "local"},
		"an exemption":             {ask: reserve, reply: row(1, "exempt")[1:], reason: "exempt"},
		"a wrong password":         {mode: Open, ask: throttle, reply: failure("WRONGPASS no")},
		"an unknown policy":        {mode: Open, ask: reserve, reply: failure("ERR unknown policy 'p'")},
		"a denial beside open":     {ask: limitAll, reply: []any{0, 1, -1, []any{row(1, "open"), row(0, "blocked")}}, reason: "blocked"},
		"one open limit of two":    {ask: limitAll, reply: []any{1, -1, 0, []any{row(1, "exempt"), row(1, "open")}}, waits: true},
		"an open reservation":      {ask: reserve, reply: row(1, "open")[1:], waits: true},
		"open without a policy":    {ask: throttle, reply: []any{1, 10, 0, 0, 0}, waits: true},
		"closed without a policy":  {ask: throttle, reply: []any{0, 10, 0, 1000, 0}, waits: true},
		"Local without the policy": {mode: Local, ask: limitAll, reply: noQuorum, waits: true},
	} {
		watchLosses(t)
		bubble(t, Options{Mode: x.mode}, always(x.reply), func(t *testing.T, f *fake, c *Client) {
			began := time.Now()
			r, err := Wait(t.Context(), time.Minute, func(ctx context.Context) (Result, error) { return x.ask(ctx, c) })
			took := time.Since(began)
			if r.Reason != x.reason || (err == nil) != (x.reason != "") || (took >= time.Minute) != x.waits || (took > 0) != x.waits {
				t.Errorf("%s: got %+v, %v after %v", name, r, err, took)
			}
		})
	}
}

func TestCloseEndsAWait(t *testing.T) {
	watchLosses(t)
	for name, reply := range map[string]any{
		"an outage": noQuorum,
		"a denial":  []any{0, 5, 0, 60_000, 60_000, "quota"},
		"a delay":   []any{1, 5, 0, 60_000, 60_000, "ok"},
	} {
		bubble(t, Options{Mode: Open}, always(reply), func(t *testing.T, f *fake, c *Client) {
			began := time.Now()
			time.AfterFunc(time.Second, func() { _ = c.Close() })
			for range 2 {
				r, err := waitForLimit(t.Context(), c, "k", 0)
				if r.Allowed || err != errCheckAfterClose || time.Since(began) != time.Second {
					t.Errorf("%s: got %+v, %v after %v", name, r, err, time.Since(began))
				}
			}
		})
	}
}

func TestTheAttemptsOfAWaitAreChargedOnce(t *testing.T) {
	bubble(t, Options{Retry: time.Second}, always(lostReply), func(t *testing.T, f *fake, c *Client) {
		watchLosses(t)
		time.AfterFunc(time.Minute, func() { f.set(false, always([]any{1, 5, 4, 0, 600, "repeat"})) })
		r, err := waitForLimit(t.Context(), c, "k", 0)
		synctest.Wait()
		sent := f.took()
		id := strings.Fields(sent[0])[5]
		other := slices.IndexFunc(sent, func(command string) bool { return !strings.HasPrefix(command, "LIMIT p k 1 ID "+id) })
		if err != nil || r.Reason != "ok" || other >= 0 {
			t.Errorf("got %+v, %v; command %d is another request", r, err, other)
		}
	})
}

// waitCalls wait for a turn under a key.
var waitCalls = map[string]func(ctx context.Context, c *Client, key string, longest time.Duration){
	"Wait": func(ctx context.Context, c *Client, key string, longest time.Duration) {
		_, _ = waitForLimit(ctx, c, key, longest)
	},
	"Lease": func(ctx context.Context, c *Client, key string, longest time.Duration) {
		_ = c.Lease(ctx, "p", key, longest, work(0))
	},
}

func TestShortWaitsInALongOutageDoNotFillTheSettlementQueue(t *testing.T) {
	for name, wait := range waitCalls {
		bubble(t, Options{Retry: 5 * time.Second}, failOpen, func(t *testing.T, f *fake, c *Client) {
			watchLosses(t)
			for range 20 {
				wait(t.Context(), c, "k", time.Second)
			}
			if s := c.Stats(); s.Queued != 1 || s.Stranded != 0 {
				t.Errorf("%s: only the first check needs a cancellation: %+v", name, s)
			}
		})
	}
}
