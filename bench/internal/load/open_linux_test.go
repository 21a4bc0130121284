package load

import (
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"
)

func TestScheduleIsAPoissonProcess(t *testing.T) {
	const n, rate = 100_000, 3000
	s := schedule{random: rand.New(rand.NewPCG(1, 0)), rate: rate}
	longer := 0
	for range n {
		before := s.due
		s.advance()
		if s.due.Sub(before) > time.Second/rate {
			longer++
		}
	}
	if got := n / s.due.Sub(time.Time{}).Seconds(); math.Abs(got/rate-1) > 0.01 {
		t.Errorf("%.0f a second", got)
	}
	if share := float64(longer) / n; math.Abs(share-1/math.E) > 0.01 {
		t.Errorf("%.3f of the gaps are longer than the mean", share)
	}
}

func openConfig(s *server) Config {
	return Config{Addr: s.addr, Command: "HIT k:#", Conns: 4, Pipeline: 1, Keys: 1 << 30, Rate: 2000, Duration: 50 * time.Millisecond, Seed: 7}
}

func TestSeedDecidesTheRequests(t *testing.T) {
	keys := func(seed uint64) map[string]int {
		s := serve(t, func(string) string { return ":1\r\n" })
		c := openConfig(s)
		c.Seed = seed
		r, err := Run(t.Context(), c)
		s.mu.Lock()
		defer s.mu.Unlock()
		if err != nil || r.Requests < 60 || r.Requests > 140 || int(r.Requests) != len(s.keys)-c.Conns {
			t.Fatalf("%d requests for %d keys, %v", r.Requests, len(s.keys), err)
		}
		return s.keys
	}
	if first := keys(1); !maps.Equal(first, keys(1)) || maps.Equal(first, keys(2)) {
		t.Error("the keys do not follow the seed")
	}
}

// The bounds here are lower ones, so a slow machine cannot break them.
func TestStallCountsForEveryRequestThatWasDue(t *testing.T) {
	const stall = 150 * time.Millisecond
	var seen atomic.Int64
	over := make(chan struct{})
	s := serve(t, func(string) string {
		n := seen.Add(1) - 4 // the greetings
		if n == 1 {
			time.AfterFunc(stall, func() { close(over) })
		}
		if n >= 1 {
			<-over
		}
		return ":1\r\n"
	})
	c := openConfig(s)
	r, err := Run(t.Context(), c)
	if err != nil || r.Requests < 60 {
		t.Fatalf("%+v, %v", r, err)
	}
	// A closed loop would see the stall only once on each connection.
	if shortest := r.Latency(0); shortest < stall-c.Duration {
		t.Errorf("a request that was due during the stall took %v", shortest)
	}
}

func TestSlowReplyDoesNotHoldBackTheSchedule(t *testing.T) {
	var seen atomic.Int64
	overtaken := make(chan struct{})
	s := serve(t, func(string) string {
		switch seen.Add(1) {
		case 10:
			select {
			case <-overtaken:
			case <-t.Context().Done():
			}
		case 50:
			close(overtaken)
		}
		return ":1\r\n"
	})
	if _, err := Run(t.Context(), openConfig(s)); err != nil {
		t.Fatal(err)
	}
}

func TestLoadEndsWithItsEvent(t *testing.T) {
	var seen atomic.Int64
	enough := make(chan struct{})
	c := openConfig(serve(t, func(string) string {
		if seen.Add(1) == 20 {
			close(enough)
		}
		return ":1\r\n"
	}))
	c.Duration = time.Hour
	for _, want := range []error{nil, errClosed} {
		c.During = func() error {
			<-enough
			return want
		}
		r, err := Run(t.Context(), c)
		if !errors.Is(err, want) || (want == nil && int(r.Requests) < 20-c.Conns) {
			t.Errorf("%d requests, %v, want %v", r.Requests, err, want)
		}
	}
	c.Duration = 1
	c.During = func() error { return nil }
	if _, err := Run(t.Context(), c); !errors.Is(err, errDuringTooLong) {
		t.Errorf("an event that is longer than the load: %v", err)
	}
}

func TestOpenLoopNeedsADuration(t *testing.T) {
	c := openConfig(serve(t, func(string) string { return ":1\r\n" }))
	c.Duration = 0
	if _, err := Run(t.Context(), c); err == nil {
		t.Error("accepted")
	}
}

func TestRoundRobinWarmsUpEveryConnection(t *testing.T) {
	s := serve(t, func(string) string { return ":1\r\n" })
	c := openConfig(s)
	c.Conns = 40
	c.RoundRobin = true
	c.WarmUp = c.Duration
	c.Duration = 1
	r, err := Run(t.Context(), c)
	if err != nil || r.Requests != 1 {
		t.Fatalf("the warm-up was counted: %+v, %v", r, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.requests {
		if n < 2 {
			t.Fatal("a connection sent only its greeting")
		}
	}
}
