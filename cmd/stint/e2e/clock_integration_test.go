//go:build integration && unix

package e2e

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// These tests need real time to pass in the server.

func TestStatusMeasuresDecisions(t *testing.T) {
	t.Parallel()
	s := start(t)
	stop, ended := make(chan struct{}), make(chan int)
	go func() {
		n := 0
		c := s.Dial()
		for {
			select {
			case <-stop:
				ended <- n
				return
			default:
				c.Do("THROTTLE", "k", "1", "1/h")
				n++
			}
		}
	}()
	// One INFO reads its counters one after the other: a few commands may come
	// between.
	got := statusOf(t, 0, "--addr", s.Addr, "--for", "500ms")
	close(stop)
	if n := <-ended; got.Rate == nil || got.Rate.Seconds < 0.4 || got.Rate.Seconds > 30 || got.Rate.Refused <= 0 || got.Rate.Refused > float64(n)/got.Rate.Seconds || got.Rate.Commands < got.Rate.Refused*0.9 {
		t.Errorf("%d decisions in all, the rate is %+v", n, got.Rate)
	}
}

// TestAPauseOfTheProcessIsNoted stops the process for a while, as a machine
// without a processor to spare would.
func TestAPauseOfTheProcessIsNoted(t *testing.T) {
	t.Parallel()
	s := start(t, "--latency-threshold", "300ms")
	c := s.Dial()
	expect(t, c.Do("PING"), "PONG")
	// A pause that falls into a sweep is the sweep's: then it is tried again.
	var stopped time.Time
	testnet.Eventually(t, "a pause is noted", func() bool {
		if time.Since(stopped) > 3*time.Second {
			s.Signal(syscall.SIGSTOP)
			<-time.After(600 * time.Millisecond)
			s.Signal(syscall.SIGCONT)
			stopped = time.Now()
		}
		events, _ := c.Do("LATENCY", "LATEST").([]any)
		return slices.ContainsFunc(events, func(e any) bool { return e.([]any)[0] == "pause" && e.([]any)[3].(int64) >= 300 })
	})
}

// TestASilentClientIsSeenAsIdle waits until the server says so.
func TestASilentClientIsSeenAsIdle(t *testing.T) {
	t.Parallel()
	s := start(t)
	silent, ops := s.Dial(), s.Dial()
	expect(t, silent.Do("CLIENT", "SETNAME", "silent"), "OK")
	testnet.Eventually(t, "a second of silence shows", func() bool {
		f := listed(ops.Do("CLIENT", "LIST").(string))["silent"]
		return f["idle"] != "0" && f["age"] != "0"
	})
	expect(t, silent.Do("PING"), "PONG")
	if f := listed(ops.Do("CLIENT", "LIST").(string))["silent"]; f["idle"] != "0" || f["cmd"] != "ping" {
		t.Errorf("after a command: %v", f)
	}
}
