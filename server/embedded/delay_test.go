package embedded

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestEverythingIsServedDuringTheShutdownDelay(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		cfg := Config{Dir: testnet.TempDir(t), ShutdownDelay: time.Minute, Fail: FailOpen, PoliciesFile: file(t, "p.yaml", policiesWith(5))}
		s := start(t, cfg)
		admin := s.AdminHandler()
		go s.Shutdown(context.Background())
		for _, wait := range []time.Duration{0, time.Minute - time.Millisecond} {
			<-time.After(wait)
			synctest.Wait()
			for path, want := range map[string]int{"/readyz": 503, "/readyz?serving": 503, "/healthz": 200} {
				if w := get(admin, path); w.Code != want {
					t.Errorf("after %v, %s: %d %s", wait, path, w.Code, w.Body)
				}
			}
			if w := get(s.Handler(), "/limit/api/k"); w.Code != 200 {
				t.Errorf("after %v, a check: %d %s", wait, w.Code, w.Body)
			}
			take(t, clientOf(t, client.Options{Direct: s}), "k")
			take(t, clientOf(t, client.Options{Dial: s.Dial}), "k")
			if err := s.Reload(t.Context()); err != nil {
				t.Error(err)
			}
		}
		end := time.Now().Add(time.Second)
		<-s.Done()
		if s.Err() != nil || time.Now().After(end) {
			t.Errorf("%v, %v late", s.Err(), time.Since(end))
		}
		if n := take(t, clientOf(t, client.Options{Direct: start(t, cfg)}), "k"); n != 5 {
			t.Errorf("%d tokens are taken after a restart, want 5", n)
		}
	})
}

func TestNothingSaysReadyDuringTheShutdownDelay(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{ShutdownDelay: time.Minute})
		go s.Shutdown(context.Background())
		synctest.Wait()
		if err, w := s.WaitReady(t.Context()), get(s.AdminHandler(), "/readyz"); !errors.Is(err, ErrClosed) || w.Code != 503 {
			t.Errorf("WaitReady: %v; a new handler: %d", err, w.Code)
		}
	})
}

func TestWhatSkipsTheShutdownDelay(t *testing.T) {
	full := errors.New("the disk is full")
	for name, tc := range map[string]struct {
		early, fail bool
	}{
		"a context that has ended": {early: true}, "a context that ends": {},
		"a failure before": {early: true, fail: true}, "a failure meanwhile": {fail: true},
	} {
		t.Run(name, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
				s, begun := start(t, Config{ShutdownDelay: time.Minute}), time.Now()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				skip, want := cancel, error(nil)
				if tc.fail {
					skip, want = func() { s.reportFatalError(full) }, full
				}
				if tc.early {
					skip()
				} else {
					time.AfterFunc(time.Second, skip)
				}
				if err := s.Shutdown(ctx); !errors.Is(err, want) || time.Since(begun) > 2*time.Second {
					t.Errorf("%v after %v", err, time.Since(begun))
				}
			})
		})
	}
}

func TestAFailedStartHasNoShutdownDelay(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		begun := time.Now()
		if _, err := Start(t.Context(), Config{Durability: DurabilityNone, ShutdownDelay: time.Minute, PoliciesFile: file(t, "p.yaml", "[")}); err == nil || time.Since(begun) > 0 {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
	})
}

func TestSkippingTheDelayOfTheCommandCutsOffNoRequest(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{ShutdownDelay: time.Minute, Standalone: &Standalone{}, PoliciesFile: file(t, "p.yaml", policiesWith(5))})
		finish := slowPost(s.Handler(), "/v1/check", `{"checks": [{"policy": "api", "key": "k"}]}`)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go s.Shutdown(ctx)
		<-time.After(3 * time.Second)
		if w := finish(); w.Code != 200 || !isClosed(s.stopping) {
			t.Errorf("status %d: %s; the delay is over: %v", w.Code, w.Body, isClosed(s.stopping))
		}
	})
}

func TestALeaderHandsOverAtTheBeginningOfTheDelay(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ctx, skip := context.WithCancel(t.Context())
		defer skip()
		var nodes []*Server
		var logs [3]logBuffer
		for i, cfg := range threeNodes(t, sim) {
			cfg.ShutdownDelay, cfg.AdminAddr, cfg.Addrs = maxDelay, "127.0.0.1:0", []string{"127.0.0.1:0"}
			cfg.Logger, cfg.Raft.ElectionTimeout = logs[i].logger(), time.Second
			s := start(t, cfg)
			t.Cleanup(func() { s.Shutdown(ctx) })
			nodes = append(nodes, s)
		}
		for _, s := range nodes {
			waitReady(t, s)
		}
		old := leaderOf(t, nodes...)
		s := nodes[old]
		go s.Shutdown(ctx)
		testnet.Eventually(t, "the delay has begun", func() bool { return strings.Contains(logs[old].String(), "shutdown delay") })
		testnet.Eventually(t, "another node leads", func() bool { return leaderOf(t, nodes...) != old })
		c := clientOf(t, client.Options{Addrs: []string{addrOf(s)}, Dial: sim.Host("client").Dial})
		testnet.Eventually(t, "the former leader forwards", func() bool {
			r, err := c.Throttle(t.Context(), "k", capacity, refill)
			return err == nil && r.Reason == "ok"
		})
		r, err := httpClient(sim.Host("client"), nil).Get("http://" + s.Addrs().Admin.String() + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		if r.StatusCode != 503 {
			t.Errorf("/readyz: %s", r.Status)
		}
	})
}
