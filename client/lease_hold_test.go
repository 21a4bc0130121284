package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"
)

const ttl = 3 * time.Second

// work waits for the context or for d, and says which it was.
func work(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func TestHoldRenewsAndReleases(t *testing.T) {
	bubble(t, Options{}, always(1), func(t *testing.T, f *fake, c *Client) {
		done := errors.New("done")
		err := c.Hold(t.Context(), "k", "id", ttl, func(ctx context.Context) error {
			if err := work(2500 * time.Millisecond)(ctx); err != nil {
				t.Error(err)
			}
			return done
		})
		if err != done {
			t.Errorf("got %v", err)
		}
		time.Sleep(time.Minute)
		if sent := f.took(); !reflect.DeepEqual(sent, []string{"RENEW k id 3000ms", "RENEW k id 3000ms", "RELEASE k id"}) {
			t.Errorf("sent %q", sent)
		}
	})
}

func TestHoldReleasesOnPanicAndWhenTheCallerHasGone(t *testing.T) {
	bubble(t, Options{}, always(1), func(t *testing.T, f *fake, c *Client) {
		func() {
			defer func() {
				if p := recover(); p != "work" {
					t.Errorf("panic %v", p)
				}
			}()
			_ = c.Hold(t.Context(), "k", "a", ttl, func(context.Context) error { panic("work") })
		}()
		ctx, cancel := context.WithCancel(t.Context())
		err := c.Hold(ctx, "k", "b", ttl, func(ctx context.Context) error {
			cancel()
			return work(time.Hour)(ctx)
		})
		if !errors.Is(err, context.Canceled) || errors.Is(err, ErrLeaseLost) {
			t.Errorf("got %v", err)
		}
		if sent := f.took(); !reflect.DeepEqual(sent, []string{"RELEASE k a", "RELEASE k b"}) {
			t.Errorf("sent %q", sent)
		}
	})
}

func TestHoldTellsWhenTheLeaseIsLost(t *testing.T) {
	for _, test := range []struct {
		name   string
		answer any
		after  time.Duration
	}{
		{"it is gone", 0, time.Second},
		{"the key is another's", failure("WRONGTYPE x"), time.Second},
		{"nobody can tell", failure("CLUSTERDOWN x"), ttl},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, Options{Mode: Open}, always(test.answer), func(t *testing.T, f *fake, c *Client) {
				began := time.Now()
				err := c.Hold(t.Context(), "k", "id", ttl, work(time.Hour))
				if took := time.Since(began); !errors.Is(err, ErrLeaseLost) || took != test.after {
					t.Errorf("got %v after %v", err, took)
				}
			})
		})
	}
}

// TestHoldOutlastsAFailure: the lease is not lost while it may be there.
func TestHoldOutlastsAFailure(t *testing.T) {
	asked := 0
	answer := func([]string) any {
		asked++
		if asked%2 != 0 {
			return failure("CLUSTERDOWN x")
		}
		return 1
	}
	bubble(t, Options{Mode: Open}, answer, func(t *testing.T, _ *fake, c *Client) {
		if err := c.Hold(t.Context(), "k", "id", ttl, work(10*time.Second)); err != nil {
			t.Errorf("got %v", err)
		}
	})
}

// renewalLog is a server's script that notes when each RENEW arrives, and fails each RENEW during an outage.
type renewalLog struct {
	began  time.Time
	outage time.Duration // from began

	mu    sync.Mutex
	times []time.Duration // from began
}

func (l *renewalLog) reply(args []string) any {
	if args[0] != "RENEW" {
		return 1
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	elapsed := time.Since(l.began)
	l.times = append(l.times, elapsed)
	if elapsed < l.outage {
		return failure("CLUSTERDOWN no leader")
	}
	return 1
}

func (l *renewalLog) wantTimes(t *testing.T, want ...time.Duration) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.times, want) {
		t.Errorf("renewed after %v, want %v", l.times, want)
	}
}

// The lease may have been granted for far less than the ttl that Hold is given.
func TestHoldConfirmsTheTTLWithinASecond(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		work, outage time.Duration
		want         []time.Duration
	}{
		"short work": {work: s - time.Millisecond},
		"long work":  {work: 300 * s, want: []time.Duration{s, 201 * s}},
		"an outage":  {work: 300 * s, outage: 2500 * time.Millisecond, want: []time.Duration{s, 2 * s, 3 * s, 203 * s}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Options{}, nil, func(t *testing.T, f *fake, c *Client) {
				renewals := &renewalLog{began: time.Now(), outage: test.outage}
				f.set(false, renewals.reply)
				if err := c.Hold(t.Context(), "k", "id", 10*time.Minute, work(test.work)); err != nil {
					t.Error(err)
				}
				renewals.wantTimes(t, test.want...)
			})
		})
	}
}

func TestHoldNeedsNoPermissionToRenewForShortWork(t *testing.T) {
	for duration, want := range map[time.Duration]error{200 * time.Second: nil, 202 * time.Second: ErrLeaseLost} {
		bubble(t, Options{}, always(failure("NOPERM no renew")), func(t *testing.T, f *fake, c *Client) {
			if err := c.Hold(t.Context(), "k", "id", 10*time.Minute, work(duration)); !errors.Is(err, want) {
				t.Errorf("work of %v: %v, want %v", duration, err, want)
			}
		})
	}
}

// TestHoldWithoutALease: what a mode granted needs no renewal, and nothing is sent.
func TestHoldWithoutALease(t *testing.T) {
	bubble(t, Options{Mode: Open}, always(silence{}), func(t *testing.T, f *fake, c *Client) {
		r, err := c.Acquire(t.Context(), "k", 1, ttl)
		if err != nil || !r.Allowed || r.Lease != "" {
			t.Fatalf("got %+v, %v", r, err)
		}
		f.took()
		if err := c.Hold(t.Context(), "k", r.Lease, ttl, work(time.Hour)); err != nil || len(f.took()) != 0 {
			t.Errorf("got %v", err)
		}
		ok, err := c.Release(t.Context(), "k", r.Lease)
		if fmt.Sprint(ok, err) != "true <nil>" {
			t.Errorf("got %v, %v", ok, err)
		}
	})
}

func TestANestedHoldReleasesItsLeaseWhenTheOuterOneIsLost(t *testing.T) {
	answer := func(args []string) any { return map[string]int{"inner": 1}[args[1]] }
	bubble(t, Options{}, answer, func(t *testing.T, f *fake, c *Client) {
		err := c.Hold(t.Context(), "outer", "a", ttl/2, func(ctx context.Context) error {
			return c.Hold(ctx, "inner", "b", ttl, work(time.Hour))
		})
		if !errors.Is(err, ErrLeaseLost) {
			t.Errorf("got %v", err)
		}
		wantCommands(t, f, "RENEW outer a 1500ms", "RELEASE inner b")
	})
}

// The caller of Hold may reuse its ID, and a late release would end the new lease.
func TestHoldLogsAFailedReleaseAndQueuesNothing(t *testing.T) {
	bubble(t, Options{}, always(noQuorum), func(t *testing.T, f *fake, c *Client) {
		l := watchLosses(t)
		err := c.Hold(t.Context(), "secret", "id", ttl, work(0))
		time.Sleep(time.Minute)
		if err != nil || l.countLogged("a lease could not be released") != 1 || l.countLogged("secret") != 0 {
			t.Errorf("got %v, and the log is %s", err, &l.log)
		}
		wantCommands(t, f, "RELEASE secret id")
	})
}

func ignoreContextFor(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		time.Sleep(d)
		return nil
	}
}

func TestALeaseIsRenewedUntilTheWorkReturns(t *testing.T) {
	type workFunc = func(context.Context) error
	for name, hold := range map[string]func(context.Context, *Client, workFunc) error{
		"Hold":  func(ctx context.Context, c *Client, work workFunc) error { return c.Hold(ctx, "k", "a", ttl, work) },
		"Lease": func(ctx context.Context, c *Client, work workFunc) error { return c.Lease(ctx, "p", "k", 0, work) },
		"Reservation.Hold": func(ctx context.Context, c *Client, work workFunc) error {
			r, _ := c.Reserve(ctx, []Request{For("p", "k")}, TTL(10*time.Second))
			return r.Hold(ctx, work)
		},
	} {
		for renewed, want := range map[int]error{1: nil, 0: ErrLeaseLost} {
			replies := byCommand(map[string]any{"LIMIT": leaseReply, "RENEW": 1, "RELEASE": 1})
			bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				err := hold(ctx, c, func(ctx context.Context) error {
					cancel()
					time.Sleep(time.Minute + time.Millisecond)
					f.took()
					f.set(false, always(renewed))
					time.Sleep(time.Second)
					if sent := f.took(); len(sent) != 1 || ctx.Err() == nil {
						t.Errorf("%s: sent %q in the last second, and the context's error is %v", name, sent, ctx.Err())
					}
					return nil
				})
				if !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", name, err, want)
				}
			})
		}
	}
}
