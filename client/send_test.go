package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
)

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
				c, err := New(Options{Redis: r, Retry: -1})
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
