package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"
)

// Hold on real nodes is tested in cmd/stint/e2e/cluster.

// leaseReply is a reply to LIMIT that grants the lease "a" for 3 s.
var leaseReply = []any{1, 5, 4, 0, 3000, "ok", "a"}

// reserveLease reserves the lease "a" under jobs:k, and then lets the server reply to RENEW and SETTLE.
func reserveLease(t *testing.T, f *fake, c *Client, renew, settle any) *Reservation {
	t.Helper()
	f.set(false, always(leaseReply))
	r, err := c.Reserve(t.Context(), []Request{For("jobs", "k")}, ID("a"))
	if err != nil {
		t.Fatal(err)
	}
	f.took()
	f.set(false, byCommand(map[string]any{"RENEW": renew, "SETTLE": settle}))
	return r
}

func forbiddenWork(t *testing.T) func(context.Context) error {
	return func(context.Context) error {
		t.Error("work was called")
		return nil
	}
}

func TestReservationHoldRenewsEachLeaseByItsOwnTTL(t *testing.T) {
	lease := func(ms int) []any { return []any{"p", 1, 5, 4, 0, ms, "ok", "a"} }
	exempt, tokens := []any{"p", 1, 5, 5, 0, 0, "exempt", nil}, []any{"p", 1, 9, 8, 0, 600, "ok"}
	rows := []any{lease(3000), tokens, lease(6000), lease(3000), exempt}
	replies := byCommand(map[string]any{"LIMITALL": []any{1, -1, 0, rows}, "RENEW": 1})
	bubble(t, Options{}, replies, func(t *testing.T, f *fake, c *Client) {
		requests := []Request{For("short@pro", "k"), For("tokens", "k"), For("long", "k"), For("short", "k"), For("exempt", "k")}
		r, _ := c.Reserve(t.Context(), requests, ID("a"))
		done := errors.New("done")
		err := r.Hold(t.Context(), func(ctx context.Context) error {
			if err := work(2500 * time.Millisecond)(ctx); err != nil {
				t.Error(err)
			}
			return done
		})
		short, long := "RENEW short:k a 3000ms", "RENEW long:k a 6000ms"
		sent := slices.Sorted(slices.Values(f.took()[1:]))
		if err != done || !slices.Equal(sent, []string{long, short, short}) {
			t.Errorf("Hold = %v, and sent %q", err, sent)
		}
	})
}

// The reply's 10 minutes may be those of another holder's lease, so the failed first renewal cannot wait 200 s.
func TestReservationHoldRetriesTheFirstRenewalEverySecond(t *testing.T) {
	bubble(t, Options{}, always([]any{1, 5, 3, 0, 600_000, "ok", "a"}), func(t *testing.T, f *fake, c *Client) {
		r, err := c.Reserve(t.Context(), []Request{For("jobs", "k")}, ID("a"))
		if err != nil {
			t.Fatal(err)
		}
		renewals := &renewalLog{began: time.Now(), outage: 1500 * time.Millisecond}
		f.set(false, renewals.reply)
		if err := r.Hold(t.Context(), work(5*time.Minute)); err != nil {
			t.Error(err)
		}
		renewals.wantTimes(t, time.Second, 2*time.Second, 202*time.Second)
	})
}

func TestReservationHoldWithoutALease(t *testing.T) {
	for name, reply := range map[string]any{
		"no concurrency policy":     allowedByPolicy,
		"shadow":                    []any{1, 5, 0, 0, 3000, "shadow", nil},
		"the server's failure mode": []any{1, 5, 0, 0, 0, "open", nil},
		"the client's failure mode": silence{},
	} {
		bubble(t, Options{Mode: Open}, always(reply), func(t *testing.T, f *fake, c *Client) {
			r, _ := c.Reserve(t.Context(), []Request{For("jobs", "k")})
			f.took()
			began := time.Now()
			err := r.Hold(t.Context(), work(time.Hour))
			if took := time.Since(began); err != nil || took != time.Hour {
				t.Errorf("%s: got %v after %v", name, err, took)
			}
			wantCommands(t, f)
		})
	}
}

func TestReservationHoldRejectsADeniedOrEndedReservation(t *testing.T) {
	bubble(t, Options{}, always([]any{0, 5, 0, 3000, 3000, "quota", nil}), func(t *testing.T, f *fake, c *Client) {
		denied, _ := c.Reserve(t.Context(), []Request{For("jobs", "k")})
		settled, cancelled := reserveLease(t, f, c, 1, 1), reserveLease(t, f, c, 1, 1)
		if err := errors.Join(settled.Settle(t.Context(), 1), cancelled.Cancel()); err != nil {
			t.Fatal(err)
		}
		f.took()
		for r, want := range map[*Reservation]error{nil: ErrNoReceipt, denied: ErrNoReceipt, settled: ErrConflict, cancelled: ErrConflict} {
			if err := r.Hold(t.Context(), forbiddenWork(t)); !errors.Is(err, want) || errors.Is(err, ErrLeaseLost) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		wantCommands(t, f)
	})
}

func TestSettlingInsideHoldEndsTheRenewals(t *testing.T) {
	settle := func(r *Reservation) error { return r.Settle(context.Background(), 1) }
	for name, test := range map[string]struct {
		end   func(*Reservation) error
		reply any
	}{
		"Settle":          {settle, 1},
		"Cancel":          {(*Reservation).Cancel, 1},
		"a queued Settle": {settle, failure("CLUSTERDOWN no leader")},
	} {
		bubble(t, Options{}, nil, func(t *testing.T, f *fake, c *Client) {
			r := reserveLease(t, f, c, 1, test.reply)
			err := r.Hold(t.Context(), func(ctx context.Context) error {
				f.took()
				return errors.Join(test.end(r), work(time.Hour)(ctx))
			})
			if sent := f.took(); err != nil || slices.Contains(sent, "RENEW jobs:k a 3000ms") {
				t.Errorf("%s: Hold = %v, and sent %q", name, err, slices.Compact(sent))
			}
		})
	}
}

// The renewal finds no lease, while Settle still waits for its own reply.
func TestASettleThatOvertakesARenewalIsNoLoss(t *testing.T) {
	bubble(t, Options{Timeout: time.Second}, nil, func(t *testing.T, f *fake, c *Client) {
		r := reserveLease(t, f, c, 1, 1)
		renewing := make(chan struct{})
		var settling sync.WaitGroup
		settling.Go(func() {
			<-renewing
			if err := r.Settle(t.Context(), 1); err != nil {
				t.Error(err)
			}
		})
		err := r.Hold(t.Context(), func(ctx context.Context) error {
			f.set(false, func(args []string) any {
				if args[0] == "SETTLE" {
					time.Sleep(200 * time.Millisecond)
					return 1
				}
				close(renewing)
				time.Sleep(100 * time.Millisecond)
				return 0
			})
			return work(time.Minute)(ctx)
		})
		settling.Wait()
		if err != nil {
			t.Error(err)
		}
		wantCommands(t, f, "RENEW jobs:k a 3000ms", "SETTLE jobs:k a 1")
	})
}

func TestReservationHoldReportsALostLease(t *testing.T) {
	outage := failure("CLUSTERDOWN no leader")
	for name, test := range map[string]struct {
		late         time.Duration // from Reserve to Hold
		first, later any           // the replies to RENEW before and during the work
		ran          time.Duration // 0 if work is not called
	}{
		"released by another process": {first: 1, later: 0, ran: time.Second},
		"an outage":                   {first: 1, later: outage, ran: ttl},
		"a silent server":             {first: 1, later: silence{}, ran: ttl},
		"renewed before Hold":         {late: time.Minute + time.Second/2, first: 1, later: outage, ran: ttl - time.Second/2},
		"late in an outage":           {late: 2 * time.Second, first: outage, later: outage, ran: time.Second},
		"released before Hold":        {late: 2 * time.Second, first: 0},
		"expired in an outage":        {late: ttl + time.Millisecond, first: outage},
		"no permission":               {late: ttl, first: failure("NOPERM no renew")},
		"after the reservation's TTL": {late: reservationTTL + time.Millisecond, first: 1},
	} {
		bubble(t, Options{}, nil, func(t *testing.T, f *fake, c *Client) {
			r := reserveLease(t, f, c, test.first, 1)
			time.Sleep(test.late)
			began, called := time.Now(), false
			err := r.Hold(t.Context(), func(ctx context.Context) error {
				called = true
				f.set(false, always(test.later))
				if cause := work(time.Hour)(ctx); cause != ErrLeaseLost {
					t.Errorf("%s: the cause is %v", name, cause)
				}
				return nil
			})
			took := time.Since(began)
			if !errors.Is(err, ErrLeaseLost) || took != test.ran || called != (test.ran > 0) {
				t.Errorf("%s: got %v after %v; work was called: %v", name, err, took, called)
			}
		})
	}
}

func TestOneLostLeaseDoesNotEndTheOthers(t *testing.T) {
	row := append([]any{"p"}, leaseReply...)
	bubble(t, Options{}, always([]any{1, -1, 0, []any{row, row}}), func(t *testing.T, f *fake, c *Client) {
		r, _ := c.Reserve(t.Context(), []Request{For("lost", "k"), For("kept", "k")}, ID("a"))
		s := &leaseServer{expiry: map[string]time.Time{"a": time.Now().Add(ttl)}}
		f.set(false, func(args []string) any {
			if args[1] == "lost:k" {
				return 0
			}
			return s.answer(args)
		})
		if err := r.Hold(t.Context(), ignoreContextFor(time.Minute)); !errors.Is(err, ErrLeaseLost) || !s.holds("a") {
			t.Errorf("got %v; the other lease is held: %v", err, s.holds("a"))
		}
	})
}

func TestASecondHoldContinuesFromTheLastRenewal(t *testing.T) {
	bubble(t, Options{}, nil, func(t *testing.T, f *fake, c *Client) {
		r := reserveLease(t, f, c, 1, 1)
		err := r.Hold(t.Context(), func(ctx context.Context) error {
			inner := r.Hold(ctx, work(5*time.Second))
			return errors.Join(inner, work(5500*time.Millisecond)(ctx))
		})
		if err != nil {
			t.Fatal(err)
		}
		f.set(false, always(failure("CLUSTERDOWN no leader")))
		began := time.Now()
		err = r.Hold(t.Context(), work(time.Hour))
		if took := time.Since(began); !errors.Is(err, ErrLeaseLost) || took != 2500*time.Millisecond {
			t.Errorf("got %v after %v", err, took)
		}
	})
}

func TestAReservationKeepsItsLeasesUntilItEnds(t *testing.T) {
	for name, end := range map[string]func(*Client, *Reservation){
		"Settle":  func(_ *Client, r *Reservation) { _ = r.Settle(context.Background(), 1) },
		"Cancel":  func(_ *Client, r *Reservation) { _ = r.Cancel() },
		"Close":   func(c *Client, _ *Reservation) { _ = c.Close() },
		"its TTL": func(*Client, *Reservation) { time.Sleep(reservationTTL - time.Minute) },
		"its TTL after a panic in Hold": func(_ *Client, r *Reservation) {
			defer func() { _ = recover() }()
			_ = r.Hold(context.Background(), func(context.Context) error {
				time.Sleep(reservationTTL)
				panic("work")
			})
		},
	} {
		bubble(t, Options{}, always(leaseReply), func(t *testing.T, f *fake, c *Client) {
			ctx, cancel := context.WithCancel(t.Context())
			r, _ := c.Reserve(ctx, []Request{For("jobs", "k")}, ID("a"))
			cancel()
			s := &leaseServer{expiry: map[string]time.Time{"a": time.Now().Add(ttl)}}
			f.set(false, s.answer)
			time.Sleep(time.Minute)
			if !s.holds("a") {
				t.Errorf("the lease has expired before %s", name)
			}
			end(c, r)
			time.Sleep(ttl + time.Millisecond)
			if s.holds("a") {
				t.Errorf("the lease is renewed after %s", name)
			}
		})
	}
}

// The lease's TTL began at the last attempt, and not at the first.
func TestALeaseThatARetryHasTakenIsNotLost(t *testing.T) {
	bubble(t, Options{Retry: 5 * time.Second}, always(noQuorum), func(t *testing.T, f *fake, c *Client) {
		time.AfterFunc(4*time.Second, func() { f.set(false, byCommand(map[string]any{"LIMIT": leaseReply, "RENEW": 1})) })
		r, err := c.Reserve(t.Context(), []Request{For("jobs", "k")}, ID("a"))
		if err = errors.Join(err, r.Hold(t.Context(), work(time.Minute))); err != nil {
			t.Error(err)
		}
	})
}

func TestAReservationReleasesTheLeaseOfANodesFailureMode(t *testing.T) {
	replies := byCommand(map[string]any{"LIMIT": []any{1, 5, 0, 0, 3000, "local", "a"}, "RELEASE": noQuorum})
	bubble(t, Options{FlushTimeout: time.Second}, replies, func(t *testing.T, f *fake, c *Client) {
		r, _ := c.Reserve(t.Context(), []Request{For("jobs", "k")}, ID("a"))
		if err := r.Cancel(); err != nil || !slices.Contains(f.took(), "RELEASE jobs:k a") {
			t.Errorf("Cancel = %v, or the slot stays taken during the outage", err)
		}
	})
}
