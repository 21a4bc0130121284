package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"
)

// shown is a Result without what only Of looks at.
func shown(r Result) Result {
	r.taken, r.sentAt = 0, time.Time{}
	return r
}

func shownAll(each []Result) (all []Result) {
	for _, r := range each {
		all = append(all, shown(r))
	}
	return all
}

// TestCallsOnTheWire holds what each call sends, and what it makes of the reply.
func TestCallsOnTheWire(t *testing.T) {
	ms := time.Millisecond
	for _, test := range []struct {
		sent  string
		reply any
		call  func(context.Context, *Client) (any, error)
		want  any
	}{
		{"THROTTLE k 10 100/m 1", []any{1, 10, 9, 0, 600}, func(ctx context.Context, c *Client) (any, error) {
			return c.Throttle(ctx, "k", 10, "100/m")
		}, Result{Allowed: true, Granted: 1, Limit: 10, Remaining: 9, ResetAfter: 600 * ms, Reason: "ok"}},
		{"THROTTLE k 10 100/m 11 PEEK", []any{0, 10, 10, -1, 0}, func(ctx context.Context, c *Client) (any, error) {
			return c.Throttle(ctx, "k", 10, "100/m", Cost(11), Peek())
		}, Result{Limit: 10, Remaining: 10, RetryAfter: Never, Reason: "quota"}},
		{"THROTTLE k 10 100/m 12 FORCE", []any{1, 10, -2, 0, 7200}, func(ctx context.Context, c *Client) (any, error) {
			return c.Throttle(ctx, "k", 10, "100/m", Force(), Cost(12))
		}, Result{Allowed: true, Granted: 12, Limit: 10, Remaining: -2, ResetAfter: 7200 * ms, Reason: "ok"}},
		{"THROTTLE k 10 100/m 30 ATMOST", []any{7, 10, 0, 0, 6000}, func(ctx context.Context, c *Client) (any, error) {
			return c.Throttle(ctx, "k", 10, "100/m", Cost(30), AtMost())
		}, Result{Allowed: true, Granted: 7, Limit: 10, ResetAfter: 6000 * ms, Reason: "ok"}},
		{"LEAK k 3 1 1", []any{1, 3, 1, 1000, 2000}, func(ctx context.Context, c *Client) (any, error) {
			return c.Leak(ctx, "k", 3, "1")
		}, Result{Allowed: true, Granted: 1, Limit: 3, Remaining: 1, Delay: 1000 * ms, ResetAfter: 2000 * ms, Reason: "ok"}},
		{"WINDOW k 5 60000ms 1", []any{0, 5, 0, 250, 60000}, func(ctx context.Context, c *Client) (any, error) {
			return c.Window(ctx, "k", 5, time.Minute)
		}, Result{Limit: 5, RetryAfter: 250 * ms, ResetAfter: time.Minute, Reason: "quota"}},
		{"WINDOW k 5 1500ms 2 LOG FORCE", []any{1, 5, 3, 0, 1500}, func(ctx context.Context, c *Client) (any, error) {
			return c.Window(ctx, "k", 5, 1500*ms, Log(), Cost(2), Force())
		}, Result{Allowed: true, Granted: 2, Limit: 5, Remaining: 3, ResetAfter: 1500 * ms, Reason: "ok"}},
		{"REFUND k 4", []any{1, 10, 8, 0, math.MaxInt64}, func(ctx context.Context, c *Client) (any, error) {
			return c.Refund(ctx, "k", 4)
		}, Result{Allowed: true, Limit: 10, Remaining: 8, ResetAfter: math.MaxInt64, Reason: "ok"}},
		{"ACQUIRE k 2 30000ms 1 ID me", []any{1, 2, 1, 0, 30000, "me"}, func(ctx context.Context, c *Client) (any, error) {
			return c.Acquire(ctx, "k", 2, 30*time.Second, ID("me"))
		}, Result{Allowed: true, Granted: 1, Limit: 2, Remaining: 1, ResetAfter: 30 * time.Second, Reason: "ok", Lease: "me"}},
		{"ACQUIRE k 2 30000ms 1", []any{0, 2, 0, 10, 30000, nil}, func(ctx context.Context, c *Client) (any, error) {
			return c.Acquire(ctx, "k", 2, 30*time.Second)
		}, Result{Limit: 2, RetryAfter: 10 * ms, ResetAfter: 30 * time.Second, Reason: "quota"}},
		{"RENEW k me 500ms", 1, func(ctx context.Context, c *Client) (any, error) {
			return c.Renew(ctx, "k", "me", 500*ms)
		}, true},
		{"RELEASE k me", 0, func(ctx context.Context, c *Client) (any, error) {
			return c.Release(ctx, "k", "me")
		}, false},
		{"LIMIT per-user 42 1", []any{0, 20, 0, 5000, 9000, simple("banned")}, func(ctx context.Context, c *Client) (any, error) {
			return c.Limit(ctx, "per-user", "42")
		}, Result{Limit: 20, RetryAfter: 5 * time.Second, ResetAfter: 9 * time.Second, Reason: "banned"}},
		{"LIMIT jobs 42 1 ID x", []any{1, 2, 1, 0, 9000, simple("ok"), "x"}, func(ctx context.Context, c *Client) (any, error) {
			return c.Limit(ctx, "jobs", "42", ID("x"))
		}, Result{Allowed: true, Granted: 1, Limit: 2, Remaining: 1, ResetAfter: 9 * time.Second, Reason: "ok", Lease: "x"}},
	} {
		t.Run(test.sent, func(t *testing.T) {
			bubble(t, Options{}, always(test.reply), func(t *testing.T, f *fake, c *Client) {
				got, err := test.call(t.Context(), c)
				if r, ok := got.(Result); ok {
					got = shown(r)
				}
				if err != nil || got != test.want {
					t.Errorf("got  %+v, %v\nwant %+v", got, err, test.want)
				}
				if sent := f.took(); len(sent) != 1 || sent[0] != test.sent {
					t.Errorf("sent %q", sent)
				}
			})
		})
	}
}

// TestARefundSaysWhatWasTakenAndWhen fails when the server is told of a shorter time than since
// before the request was sent, or of units that it did not count.
func TestARefundSaysWhatWasTakenAndWhen(t *testing.T) {
	yes := []any{1, 10000, 8500, 0, 9000}
	under := func(reason string) []any { return append(yes[:5:5], simple(reason)) }
	both := func(allowed int) []any {
		return []any{allowed, 1 - 2*allowed, 0, []any{append([]any{"p"}, under("ok")...), append([]any{"p", allowed, 10, 1, 0, 9}, simple("ok"))}}
	}
	ask := func(options ...Option) func(context.Context, *Client) (Result, error) {
		return func(ctx context.Context, c *Client) (Result, error) {
			return c.Throttle(ctx, "k", 10000, "10000/m", append(options, Cost(1500))...)
		}
	}
	limit := func(ctx context.Context, c *Client) (Result, error) { return c.Limit(ctx, "p", "k", Cost(1500)) }
	first := func(ctx context.Context, c *Client) (Result, error) {
		_, each, err := c.LimitAll(ctx, For("p", "k", Cost(1500)), For("p", "l"))
		return each[0], err
	}
	for name, test := range map[string]struct {
		reply any
		ask   func(context.Context, *Client) (Result, error)
		taken int
	}{
		"allowed":                     {yes, ask(), 1500},
		"as much as there was":        {[]any{700, 10000, 0, 0, 60000}, ask(AtMost()), 700},
		"refused":                     {[]any{0, 10000, 300, 7200, 58200}, ask(), 0},
		"a look":                      {yes, ask(Peek()), 0},
		"passed by the server's mode": {[]any{1, 10000, 0, 0, 0}, ask(), 0},
		"passed by this mode":         {failure("CLUSTERDOWN no decision can be made"), ask(), 0},
		"under a policy":              {under("ok"), limit, 1500},
		"under a policy that watches": {under("shadow"), limit, 0},
		"under a policy's mode":       {under("open"), limit, 0},
		"one of several":              {both(1), first, 1500},
		"one of several, all or none": {both(0), first, 0},
	} {
		t.Run(name, func(t *testing.T) {
			reply := func([]string) any {
				time.Sleep(30 * time.Millisecond) // on the way there
				return test.reply
			}
			bubble(t, Options{Mode: Open}, reply, func(t *testing.T, f *fake, c *Client) {
				r, err := test.ask(t.Context(), c)
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(4*time.Second + time.Microsecond)
				f.took()
				f.set(false, always(yes))
				if _, err := c.Refund(t.Context(), "k", 600, Of(r)); err != nil {
					t.Error(err)
				}
				sent, age := f.took()[0], 0
				want := fmt.Sprintf("REFUND k 600 AGE %%dms OF %d", test.taken)
				if _, err := fmt.Sscanf(sent, want, &age); err != nil || (test.taken > 0 && age != 4031) || age < 1 {
					t.Errorf("sent %q, want %q with an age of 4031", sent, want)
				}
			})
		})
	}
}

func TestLimitAll(t *testing.T) {
	requests := []Request{For("per-user", "42"), For("jobs", "a", Cost(2), ID("x"))}
	entry := func(policy string, rest ...any) []any { return append([]any{policy}, rest...) }
	refusal := []any{0, 1, 900, []any{
		entry("per-user", 1, 10, 10, 0, 0, simple("ok")),
		entry("jobs", 0, 5, 1, 900, 900, simple("quota"), nil)}}
	bubble(t, Options{}, always(refusal), func(t *testing.T, f *fake, c *Client) {
		all, each, err := c.LimitAll(t.Context(), requests...)
		if err != nil {
			t.Fatal(err)
		}
		if want := "LIMITALL per-user 42 1 jobs a 2 ID x"; f.took()[0] != want {
			t.Errorf("did not send %s", want)
		}
		second := Result{Limit: 5, Remaining: 1, RetryAfter: 900 * time.Millisecond, ResetAfter: 900 * time.Millisecond, Reason: "quota"}
		want := []Result{{Allowed: true, Granted: 1, Limit: 10, Remaining: 10, Reason: "ok"}, second}
		if shown(all) != second || !reflect.DeepEqual(shownAll(each), want) {
			t.Errorf("got %+v of %+v", all, each)
		}

		// The id that comes with a refusal in the shadow is of no lease.
		f.set(false, always([]any{1, -1, 40, []any{
			entry("per-user", 1, 10, 9, 40, 80, simple("ok")),
			entry("jobs", 1, 5, 1, 0, 900, simple("shadow"), "x")}}))
		all, each, err = c.LimitAll(t.Context(), requests...)
		if want := (Result{Allowed: true, Limit: 5, Remaining: 1, Delay: 40 * time.Millisecond, ResetAfter: 900 * time.Millisecond, Reason: "shadow"}); err != nil || all != want || each[1].Lease != "" {
			t.Errorf("got %+v of %+v, %v", all, each, err)
		}
		if s := c.Stats(); s.Allowed != 1 || s.Refused != 1 {
			t.Errorf("counted %+v", s)
		}
	})
}

// TestOtherReplies: what is no reply of a stint server is an error, and no panic.
func TestOtherReplies(t *testing.T) {
	for i, reply := range []any{simple("OK"), 1, nil, []any{}, []any{1, 2, 3, 4}, []any{1, 2, 3, 4, "5"},
		[]any{1, -1, 0, []any{}}, []any{0, 9, 0, []any{[]any{"p", 0, 1, 1, 1, 1, simple("ok")}}}} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			bubble(t, Options{Mode: Open}, always(reply), func(t *testing.T, f *fake, c *Client) {
				_, err := throttle(t, c)
				_, err2 := c.Limit(t.Context(), "p", "k")
				_, _, err3 := c.LimitAll(t.Context(), For("p", "k"))
				for _, err := range []error{err, err2, err3} {
					if err == nil || errors.Is(err, ErrUnavailable) {
						t.Errorf("%v gives %v", reply, err)
					}
				}
			})
		})
	}
}

func TestLimitAllReportsTheTightestLimit(t *testing.T) {
	row := func(allowed, limit, remaining, waitMs int, reason string) []any {
		return []any{"p", allowed, limit, remaining, waitMs, 1000 * limit, reason}
	}
	roomy, tight := row(1, 9, 8, 0, "shadow"), row(1, 5, 2, 0, "ok")
	brief, long, never := row(0, 3, 0, 1000, "quota"), row(0, 4, 0, 9000, "banned"), row(0, 6, 0, -1, "blocked")
	for _, x := range []struct {
		reply []any
		want  Result
	}{
		{[]any{1, -1, 0, []any{roomy, tight, row(1, 7, 2, 0, "ok")}}, Result{Allowed: true, Limit: 5, Remaining: 2, ResetAfter: 5 * time.Second, Reason: "ok"}},
		{[]any{0, 1, 9000, []any{tight, brief, long}}, Result{Limit: 4, RetryAfter: 9 * time.Second, ResetAfter: 4 * time.Second, Reason: "banned"}},
		{[]any{0, 0, -1, []any{brief, never, long}}, Result{Limit: 6, RetryAfter: Never, ResetAfter: 6 * time.Second, Reason: "blocked"}},
	} {
		bubble(t, Options{}, always(x.reply), func(t *testing.T, _ *fake, c *Client) {
			all, _, err := c.LimitAll(t.Context(), For("a", "k"), For("b", "k"), For("c", "k"))
			all.costFits = false
			if err != nil || all != x.want {
				t.Errorf("LimitAll = %+v, %v\nwant %+v", all, err, x.want)
			}
		})
	}
}
