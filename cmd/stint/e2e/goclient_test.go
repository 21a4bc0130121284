//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// patient is a client for tests in which the server is there.
func patient(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	o.Timeout = testnet.Patience
	c, err := client.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// exported is a Result without its unexported fields, which only client.Of reads.
func exported(r client.Result) (visible client.Result) {
	for field, value := range reflect.ValueOf(r).Fields() {
		if field.IsExported() {
			reflect.ValueOf(&visible).Elem().FieldByIndex(field.Index).Set(value)
		}
	}
	return visible
}

func exportedAll(each []client.Result) (all []client.Result) {
	for _, r := range each {
		all = append(all, exported(r))
	}
	return all
}

func TestGoClientCalls(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", protocol), func(t *testing.T) { testCalls(t, protocol) })
	}
}

// testCalls checks what each call returns from a server whose clock stands still at the start of a minute.
func testCalls(t *testing.T, protocol int) {
	s := start(t, "--durability", "none", stoppedClock)
	admin := s.Dial()
	expect(t, admin.Do("POLICY", "SET", "per-user", "token-bucket", "20", "100/m"), "OK")
	expect(t, admin.Do("POLICY", "SET", "watched", "fixed-window", "1", "1m", "SHADOW"), "OK")
	expect(t, admin.Do("POLICY", "SET", "jobs", "concurrency", "2", "30s"), "OK")
	connections := goredis.NewClient(&goredis.Options{Addr: s.Addr, Protocol: protocol, ContextTimeoutEnabled: true, ReadTimeout: ioTimeout})
	t.Cleanup(func() { _ = connections.Close() })
	c := patient(t, client.Options{Redis: connections})

	ctx := t.Context()
	const ms, sec, minute = time.Millisecond, time.Second, time.Minute
	yes := func(limit, remaining int64, reset time.Duration) client.Result {
		return client.Result{Allowed: true, Granted: 1, Limit: limit, Remaining: remaining, ResetAfter: reset, Reason: "ok"}
	}
	with := func(r client.Result, change func(*client.Result)) client.Result { change(&r); return r }
	for i, step := range []struct {
		ask  func() (client.Result, error)
		want client.Result
	}{
		{func() (client.Result, error) { return c.Throttle(ctx, "k", 10, "100/m") }, yes(10, 9, 600*ms)},
		{func() (client.Result, error) {
			return c.Throttle(ctx, "k", 10, "100/m", client.Peek(), client.Cost(10))
		},
			client.Result{Limit: 10, Remaining: 9, RetryAfter: 600 * ms, ResetAfter: 600 * ms, Reason: "quota"}},
		{func() (client.Result, error) { return c.Throttle(ctx, "k", 10, "100/m", client.Cost(11)) },
			client.Result{Limit: 10, Remaining: 9, RetryAfter: client.Never, ResetAfter: 600 * ms, Reason: "quota"}},
		{func() (client.Result, error) {
			return c.Throttle(ctx, "k", 10, "100/m", client.AtMost(), client.Cost(30))
		},
			with(yes(10, 0, 6*sec), func(r *client.Result) { r.Granted = 9 })},
		{func() (client.Result, error) {
			return c.Throttle(ctx, "k", 10, "100/m", client.Force(), client.Cost(3))
		},
			with(yes(10, -3, 7800*ms), func(r *client.Result) { r.Granted = 3 })},
		{func() (client.Result, error) { return c.Refund(ctx, "k", 5) },
			with(yes(10, 2, 4800*ms), func(r *client.Result) { r.Granted = 0 })},
		{func() (client.Result, error) {
			r, err := c.Throttle(ctx, "known", 10, "1/h", client.Cost(8))
			if err != nil {
				return r, err
			}
			return c.Refund(ctx, "known", 5, client.Of(r))
		}, with(yes(10, 7, 3*3600*sec), func(r *client.Result) { r.Granted = 0 })},
		{func() (client.Result, error) { return c.Leak(ctx, "l", 3, "1") }, yes(3, 2, sec)},
		{func() (client.Result, error) { return c.Leak(ctx, "l", 3, "1") },
			with(yes(3, 1, 2*sec), func(r *client.Result) { r.Delay = sec })},
		{func() (client.Result, error) { return c.Window(ctx, "sliding", 5, minute, client.Sliding()) }, yes(5, 4, 2*minute)},
		{func() (client.Result, error) { return c.Window(ctx, "sliding", 5, minute) }, yes(5, 3, minute)},
		{func() (client.Result, error) { return c.Window(ctx, "fixed", 5, minute, client.Fixed()) }, yes(5, 4, minute)},
		{func() (client.Result, error) {
			return c.Window(ctx, "fixed", 5, minute, client.Fixed(), client.AtMost(), client.Cost(30))
		},
			with(yes(5, 0, minute), func(r *client.Result) { r.Granted = 4 })},
		{func() (client.Result, error) { return c.Window(ctx, "log", 5, 1500*ms, client.Log()) }, yes(5, 4, 1500*ms)},
		{func() (client.Result, error) { return c.Acquire(ctx, "leases", 1, 30*sec, client.ID("me")) },
			with(yes(1, 0, 30*sec), func(r *client.Result) { r.Lease = "me" })},
		{func() (client.Result, error) { return c.Acquire(ctx, "leases", 1, 30*sec) },
			client.Result{Limit: 1, RetryAfter: 30 * sec, ResetAfter: 30 * sec, Reason: "quota"}},
		{func() (client.Result, error) { return c.Limit(ctx, "per-user", "42") }, yes(20, 19, 600*ms)},
		{func() (client.Result, error) {
			return c.Limit(ctx, "token-bucket:20:100/m", "42", client.AtMost(), client.Cost(30))
		},
			with(yes(20, 0, 12*sec), func(r *client.Result) { r.Granted = 20 })},
		{func() (client.Result, error) { return c.Limit(ctx, "watched", "42") }, yes(1, 0, minute)},
		{func() (client.Result, error) { return c.Limit(ctx, "watched", "42") },
			with(yes(1, 0, minute), func(r *client.Result) { r.Reason = "shadow" })},
		{func() (client.Result, error) { return c.Limit(ctx, "jobs", "a", client.ID("x")) },
			with(yes(2, 1, 30*sec), func(r *client.Result) { r.Lease = "x" })},
	} {
		if got, err := step.ask(); err != nil || exported(got) != step.want {
			t.Errorf("step %d: got  %+v, %v\nwant %+v", i, got, err, step.want)
		}
	}

	lease := with(yes(2, 0, 30*sec), func(r *client.Result) { r.Lease = "y" })
	all, each, err := c.LimitAll(ctx, client.For("per-user", "42", client.Cost(2)), client.For("jobs", "a", client.ID("y")))
	user := with(yes(20, 17, 1800*ms), func(r *client.Result) { r.Granted = 2 })
	if err != nil || all != (client.Result{Allowed: true, Limit: 2, ResetAfter: 30 * sec, Reason: "ok"}) || !reflect.DeepEqual(exportedAll(each), []client.Result{user, lease}) {
		t.Errorf("LimitAll: %+v of %+v, %v", all, each, err)
	}
	all, each, err = c.LimitAll(ctx, client.For("per-user", "42", client.Cost(2)), client.For("jobs", "a", client.ID("z")))
	full := client.Result{Limit: 2, RetryAfter: 30 * sec, ResetAfter: 30 * sec, Reason: "quota"}
	if err != nil || exported(all) != full || !reflect.DeepEqual(exportedAll(each), []client.Result{user, full}) {
		t.Errorf("LimitAll that is refused: %+v of %+v, %v", all, each, err)
	}

	for i, step := range []struct {
		ask  func() (bool, error)
		want bool
	}{
		{func() (bool, error) { return c.Renew(ctx, "leases", "me", minute) }, true},
		{func() (bool, error) { return c.Renew(ctx, "jobs:a", "nobody", minute) }, false},
		{func() (bool, error) { return c.Release(ctx, "leases", "me") }, true},
		{func() (bool, error) { return c.Release(ctx, "leases", "me") }, false},
	} {
		if got, err := step.ask(); err != nil || got != step.want {
			t.Errorf("lease %d: %v, %v", i, got, err)
		}
	}

	for want, ask := range map[string]func() (client.Result, error){
		"WRONGTYPE ":                   func() (client.Result, error) { return c.Leak(ctx, "k", 10, "100/m") },
		"ERR unknown policy 'missing'": func() (client.Result, error) { return c.Limit(ctx, "missing", "k") },
		"ERR invalid rate '5/x'":       func() (client.Result, error) { return c.Throttle(ctx, "k", 10, "5/x") },
		"ERR invalid period '1.0005s'": func() (client.Result, error) { return c.Window(ctx, "k", 10, 1000500*time.Microsecond) },
		"ERR options PEEK and FORCE":   func() (client.Result, error) { return c.Throttle(ctx, "k", 10, "5", client.Peek(), client.Force()) },
		"ERR option FORCE does not":    func() (client.Result, error) { return c.Limit(ctx, "leaky-bucket:5:5", "k", client.Force()) },
	} {
		if r, err := ask(); err == nil || !strings.HasPrefix(err.Error(), want) || r != (client.Result{}) {
			t.Errorf("got %+v, %v, want %s", r, err, want)
		}
	}
	if counts := c.Stats(); counts.Undecided != 0 || counts.Invalid != 6 {
		t.Errorf("counted %+v", counts)
	}
}

// TestGoClientPassword: without the right one there is no decision, which is the mode's matter.
func TestGoClientPassword(t *testing.T) {
	t.Parallel()
	s := start(t, "--durability", "none", "--requirepass", "right")
	right := patient(t, client.Options{Addrs: []string{s.Addr}, Password: "right"})
	if r, err := right.Throttle(t.Context(), "k", 10, "100/m"); err != nil || !r.Allowed {
		t.Errorf("the right password: %+v, %v", r, err)
	}
	for password, want := range map[string]string{"": "NOAUTH", "wrong": "WRONGPASS"} {
		c := patient(t, client.Options{Addrs: []string{s.Addr}, Password: password})
		if _, err := c.Throttle(t.Context(), "k", 10, "100/m"); !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("password %q: %v", password, err)
		}
	}
}
