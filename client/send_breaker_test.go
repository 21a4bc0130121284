package client

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestServerIsLeftAlone after failures in a row, and asked again when a trial is
// decided. Who is not the trial does not wait.
func TestServerIsLeftAlone(t *testing.T) {
	var changes []Change
	o := Options{Mode: Open, Failures: 3, Pause: time.Second, OnChange: func(c Change) { changes = append(changes, c) }}
	bubble(t, o, always(yes), func(t *testing.T, f *fake, c *Client) {
		ask := func(reason string, took time.Duration, sent int) {
			t.Helper()
			began := time.Now()
			r, err := throttle(t, c)
			if err != nil || r.Reason != reason || time.Since(began) != took || len(f.took()) != sent {
				t.Fatalf("got %+v, %v after %v", r, err, time.Since(began))
			}
		}
		const timeout = 50 * time.Millisecond
		// Failures that are not in a row do nothing.
		for range 3 {
			f.set(false, always(silence{}))
			ask("open", timeout, 1)
			ask("open", timeout, 1)
			f.set(false, always(yes))
			ask("ok", 0, 1)
		}
		f.set(false, always(silence{}))
		for range 3 {
			ask("open", timeout, 1)
		}
		for range 10 {
			ask("open", 0, 0)
		}
		time.Sleep(time.Second - time.Nanosecond)
		ask("open", 0, 0)
		time.Sleep(time.Nanosecond)
		// One of all who come now is the trial.
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() { _, _ = throttle(t, c) })
		}
		all.Wait()
		if sent := f.took(); len(sent) != 1 {
			t.Fatalf("%d trials at a time", len(sent))
		}
		ask("open", 0, 0)
		f.set(false, always(yes))
		time.Sleep(time.Second)
		ask("ok", 0, 1)
		ask("ok", 0, 1)

		want := []Change{{Active: true, Mode: Open, Err: timeoutError{c.timeout}}, {Mode: Open, Answered: 18}} // the call that began it included
		if !reflect.DeepEqual(changes, want) {
			t.Errorf("told %+v", changes)
		}
		if got := changes[1].String(); got != "stint is available again; 18 calls had no decision" {
			t.Errorf("the log has %q", got)
		}
		if s := c.Stats(); s.Skipped != 16 || s.Late != 10 || s.Undecided != 26 || s.Allowed != 5 || s.Active {
			t.Errorf("counted %+v", s)
		}
	})
}

// TestManyFailuresAtATimeAreOneChange: those who were under way when it began say
// nothing new.
func TestManyFailuresAtATimeAreOneChange(t *testing.T) {
	var changes atomic.Int32
	o := Options{Mode: Open, Failures: 2, OnChange: func(Change) { changes.Add(1) }}
	bubble(t, o, always(silence{}), func(t *testing.T, _ *fake, c *Client) {
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() { _, _ = throttle(t, c) })
		}
		all.Wait()
		if n := changes.Load(); n != 1 {
			t.Errorf("%d changes were told", n)
		}
	})
}

// TestErrorSaysWhyItIsNotAsked: with mode Error, at once.
func TestErrorSaysWhyItIsNotAsked(t *testing.T) {
	bubble(t, Options{Failures: 1}, always(failure("CLUSTERDOWN no leader")), func(t *testing.T, f *fake, c *Client) {
		for i, want := range []string{"CLUSTERDOWN no leader", "CLUSTERDOWN no leader (not sent: the circuit breaker is open after 1 consecutive failures)"} {
			if _, err := throttle(t, c); !errors.Is(err, ErrUnavailable) || !strings.HasSuffix(err.Error(), want) {
				t.Errorf("call %d: %v", i, err)
			}
		}
		if sent := f.took(); len(sent) != 1 {
			t.Errorf("sent %q", sent)
		}
	})
}

// TestServerIsBack: whatever connecting has failed meanwhile, the first trial after
// that finds it.
func TestServerIsBack(t *testing.T) {
	bubble(t, Options{Mode: Closed}, always(yes), func(t *testing.T, f *fake, c *Client) {
		f.set(true, always(yes))
		for range 300 {
			if r, err := throttle(t, c); err != nil || r.Reason != "closed" {
				t.Fatalf("got %+v, %v", r, err)
			}
			time.Sleep(time.Second)
		}
		f.set(false, always(yes))
		if r, err := throttle(t, c); err != nil || !r.Allowed {
			t.Errorf("got %+v, %v", r, err)
		}
	})
}

// TestOnChangeMayAsk: the callback may use the client, and a panic in it leaves the
// client usable.
func TestOnChangeMayAsk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, always(silence{}))
		var c *Client
		told := 0
		c, err := New(Options{Addrs: []string{"a:1"}, Dial: f.dial, Mode: Open, Failures: 1, OnChange: func(change Change) {
			told++
			if r, err := throttle(t, c); change.Active && (err != nil || r.Reason != "open") {
				t.Errorf("got %+v, %v", r, err)
			}
			panic("the callback")
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, answer := range []any{silence{}, yes} {
			f.set(false, always(answer))
			func() {
				defer func() {
					if recover() == nil {
						t.Error("the panic was swallowed")
					}
				}()
				_, _ = throttle(t, c)
			}()
			time.Sleep(time.Second)
		}
		if r, err := throttle(t, c); err != nil || r.Reason != "ok" || told != 2 {
			t.Errorf("got %+v, %v, told %d times", r, err, told)
		}
	})
}

// TestEveryCallIsCountedOnce, and none is sent twice, whatever happens to many at
// a time.
func TestEveryCallIsCountedOnce(t *testing.T) {
	var n atomic.Int64
	var applied sync.Map
	answer := func(args []string) any {
		reply := []any{yes, []any{0, 10, 0, 5, 5}, silence{}, hangUp{}, failure("OOM x"), failure("CLUSTERDOWN x"), late(20 * time.Millisecond), yes}[n.Add(1)%8]
		if down, _ := reply.(failure); args[0] == "THROTTLE" && down != "CLUSTERDOWN x" {
			if _, again := applied.LoadOrStore(args[1], nil); again {
				t.Errorf("%v was applied twice", args)
			}
		}
		return reply
	}
	bubbleWithDefaults(t, Options{Mode: Local, Failures: 2, Pause: 10 * time.Millisecond}, answer, func(t *testing.T, f *fake, c *Client) {
		var all sync.WaitGroup
		for caller := range 20 {
			all.Go(func() {
				for call := range 50 {
					if _, err := c.Throttle(t.Context(), fmt.Sprint(caller, "-", call), 10, "100/m"); err != nil && !errors.Is(err, ErrOOM) {
						t.Error(err)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		all.Wait()
		s := c.Stats()
		if s.Allowed+s.Refused+s.Undecided+s.Invalid != 1000 || s.Late+s.Failed+s.Skipped != s.Undecided || s.Skipped == 0 || s.Refused == 0 || s.Invalid == 0 {
			t.Errorf("counted %+v", s)
		}
		// A command behind one that hangs in its pipeline never arrives, and is Unknown.
		sent := int64(len(slices.Compact(slices.Sorted(slices.Values(f.took())))))
		if missing := 1000 - s.Skipped - sent; missing < 0 || missing > s.Unknown {
			t.Errorf("%d were sent, counted %+v", sent, s)
		}
	})
}
