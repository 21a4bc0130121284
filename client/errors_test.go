package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
)

// TestModes: every way of having no decision is answered by the mode, within the
// time, and nothing was sent twice.
func TestModes(t *testing.T) {
	reasons := map[string]struct {
		answer  func([]string) any
		took    time.Duration
		sent    int
		unknown int64
	}{
		"silence":       {always(silence{}), 50 * time.Millisecond, 1, 1},
		"late":          {always(late(60 * time.Millisecond)), 50 * time.Millisecond, 1, 1},
		"hang up":       {always(hangUp{}), 0, 1, 1},
		"CLUSTERDOWN":   {always(failure("CLUSTERDOWN no leader")), 0, 1, 0},
		"INDETERMINATE": {always(failure("INDETERMINATE outcome unknown: x")), 0, 1, 1},
		"NOAUTH":        {always(failure("NOAUTH Authentication required.")), 0, 1, 0},
		"LOADING":       {always(failure("LOADING")), 0, 1, 0},
		"refused":       {nil, 0, 0, 0},
	}
	modes := map[Mode]Result{
		Open:   {Allowed: true, Granted: 1, Limit: 10, Reason: "open"},
		Closed: {Limit: 10, RetryAfter: time.Second, Reason: "closed"},
		// A share of 3 for one of three.
		Local: {Allowed: true, Granted: 1, Limit: 3, Remaining: 2, ResetAfter: 1800 * time.Millisecond, Reason: "local"},
		Error: {},
	}
	for name, reason := range reasons {
		for mode, want := range modes {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				bubble(t, Options{Mode: mode, Instances: 3}, reason.answer, func(t *testing.T, f *fake, c *Client) {
					f.set(reason.answer == nil, reason.answer)
					began := time.Now()
					got, err := throttle(t, c)
					if took := time.Since(began); took != reason.took {
						t.Errorf("took %v", took)
					}
					if got != want || (err != nil) != (mode == Error) || (err != nil && !errors.Is(err, ErrUnavailable)) {
						t.Errorf("got %+v, %v, want %+v", got, err, want)
					}
					time.Sleep(time.Minute) // whatever would resend has done so
					if sent := f.took(); len(sent) != reason.sent {
						t.Errorf("sent %q", sent)
					}
					s := c.Stats()
					if s.Undecided != 1 || s.Late+s.Failed != 1 || s.Unknown != reason.unknown || s.Active {
						t.Errorf("counted %+v", s)
					}
				})
			})
		}
	}
}

// TestRedisOfTheProgramSendsOnce: a client that was made elsewhere and resends by
// default, as its own call shows, does not do it with ours.
func TestRedisOfTheProgramSendsOnce(t *testing.T) {
	for name, answer := range map[string]any{"hang up": hangUp{}, "CLUSTERDOWN": failure("CLUSTERDOWN x"), "silence": silence{}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, always(answer))
				r := redis.NewClient(&redis.Options{
					Addr: "127.0.0.1:1", Dialer: f.dial, ContextTimeoutEnabled: true, DisableIdentity: true, ReadTimeout: 10 * time.Millisecond,
				})
				defer r.Close()
				c, err := New(Options{Redis: r})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := throttle(t, c); !errors.Is(err, ErrUnavailable) {
					t.Errorf("got %v", err)
				}
				if sent := f.took(); len(sent) != 1 {
					t.Errorf("sent %q", sent)
				}
				r.Do(t.Context(), "THROTTLE", "k", 10, 10)
				if sent := f.took(); len(sent) < 2 {
					t.Errorf("go-redis by itself sent %q: this test shows nothing", sent)
				}
			})
		})
	}
}

// TestCallersFaultIsAnError in every mode, and says nothing against the server.
func TestCallersFaultIsAnError(t *testing.T) {
	for text, is := range map[string]error{
		"ERR invalid rate '5/x': want N": nil, "WRONGTYPE another kind": nil,
		"ERR unknown policy 'x'": ErrUnknownPolicy, "OOM the memory limit is reached": ErrOOM,
	} {
		for mode := Error; mode <= Local; mode++ {
			t.Run(text[:6]+mode.String(), func(t *testing.T) {
				bubble(t, Options{Mode: mode, Failures: 1}, always(failure(text)), func(t *testing.T, _ *fake, c *Client) {
					for range 3 {
						if r, err := throttle(t, c); err == nil || err.Error() != text || r != (Result{}) || (is != nil && !errors.Is(err, is)) {
							t.Errorf("got %+v, %v", r, err)
						}
					}
					if s := c.Stats(); s.Invalid != 3 || s.Active {
						t.Errorf("counted %+v", s)
					}
				})
			})
		}
	}
}

// TestContextOfTheCaller: who has gone gets the context's error; who has run out of
// time gets the mode's answer.
func TestContextOfTheCaller(t *testing.T) {
	bubble(t, Options{Mode: Open, Failures: 1}, always(silence{}), func(t *testing.T, f *fake, c *Client) {
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := c.Throttle(gone, "k", 1, "1"); !errors.Is(err, context.Canceled) || len(f.took()) != 0 {
			t.Errorf("a caller that has gone gets %v", err)
		}
		short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		began := time.Now()
		if r, err := c.Throttle(short, "k", 1, "1"); err != nil || r.Reason != "open" || time.Since(began) != 10*time.Millisecond {
			t.Errorf("got %+v, %v after %v", r, err, time.Since(began))
		}
		if c.Stats().Active {
			t.Error("10 ms without a reply count as a failure of the server")
		}
		half, cancel := context.WithTimeout(t.Context(), 25*time.Millisecond)
		defer cancel()
		if r, err := c.Throttle(half, "k", 1, "1"); err != nil || r.Reason != "open" || !c.Stats().Active {
			t.Errorf("got %+v, %v", r, err)
		}
	})
}

// TestAnotherNodeIsAsked for a call that one has not applied, and for all later ones.
func TestAnotherNodeIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := map[string]*fake{
			"a:1": newFake(t, always(failure("CLUSTERDOWN no leader"))), "b:1": newFake(t, always(yes)),
		}
		c, err := open(Options{Addrs: []string{"a:1", "b:1"}}, func(ctx context.Context, network, addr string) (net.Conn, error) {
			return nodes[addr].dial(ctx, network, addr)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for range 3 {
			if r, err := throttle(t, c); err != nil || !r.Allowed {
				t.Errorf("got %+v, %v", r, err)
			}
		}
		if a, b := len(nodes["a:1"].took()), len(nodes["b:1"].took()); a != 1 || b != 3 {
			t.Errorf("%d and %d calls were sent", a, b)
		}
		nodes["a:1"].set(false, always(yes))
		nodes["b:1"].set(false, always(failure("INDETERMINATE outcome unknown")))
		time.Sleep(retryNode + 1)
		if _, err := throttle(t, c); !errors.Is(err, ErrUnavailable) || len(nodes["a:1"].took()) > 0 {
			t.Errorf("a call that may have been applied was repeated: %v", err)
		}
	})
}

func TestOptions(t *testing.T) {
	addrs := []string{"127.0.0.1:1"}
	for want, o := range map[string]Options{
		"must say where":        {},
		"takes the place":       {Addrs: addrs, Redis: redis.NewClient(&redis.Options{ContextTimeoutEnabled: true})},
		"ContextTimeoutEnabled": {Redis: redis.NewClient(&redis.Options{})},
		"must not be negative":  {Addrs: addrs, Timeout: -1},
		"want Policy, Error":    {Addrs: addrs, Mode: 5},
		"invalid rate '5/x'":    {Addrs: addrs, Mode: Local, Policies: map[string]string{"p": "token-bucket 20 5/x"}},
	} {
		if c, err := New(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v gives %v, %v, want %s", o, c, err, want)
		}
		if o.Redis != nil {
			_ = o.Redis.Close()
		}
	}
}
