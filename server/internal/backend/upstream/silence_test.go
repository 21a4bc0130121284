package upstream

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// errorCounter is a log handler that counts the lines at level ERROR.
type errorCounter struct {
	slog.Handler
	lines atomic.Int64
}

func (*errorCounter) Enabled(_ context.Context, level slog.Level) bool {
	return level == slog.LevelError
}

func (e *errorCounter) Handle(context.Context, slog.Record) error {
	e.lines.Add(1)
	return nil
}

func (e *errorCounter) install(o *Options) { o.Log = slog.New(e) }

func (m *mock) wantSilence(t *testing.T, want bool) {
	t.Helper()
	synctest.Wait()
	for _, reason := range []string{m.NotReady(), m.Status().Degraded} {
		if strings.Contains(reason, "has received nothing") != want {
			t.Errorf("the reason is %q, want silence %t", reason, want)
		}
	}
}

// wantNoOutage checks what the failure modes and their counters depend on.
func (m *mock) wantNoOutage(t *testing.T) {
	t.Helper()
	if m.Down() != "" || m.Degraded() != "" || m.Troubled() || m.Status().Connects != 1 {
		t.Errorf("troubled: %t, %+v", m.Troubled(), m.Status())
	}
}

// delayKey makes a node wait before it replies to a command for the key "slow".
func delayKey(delay time.Duration) func(string, []string) string {
	return func(_ string, words []string) string {
		if len(words) > 2 && words[2] == "slow" {
			time.Sleep(delay)
		}
		return ""
	}
}

// dropKey silences each connection that carries a check for the key "large". Node b never becomes available.
func dropKey(node string, words []string) string {
	switch {
	case node == "b":
		return "-LOADING"
	case words[0] == "LIMIT" && words[2] == "large":
		return "hang"
	}
	return ""
}

func TestNewChecksLeaveASilentConnection(t *testing.T) {
	for _, c := range []struct{ timeout, limit time.Duration }{
		{timeout: 100 * time.Millisecond, limit: 3 * time.Second},
		{timeout: timeout, limit: 3 * time.Second},
		{timeout: 2 * time.Second, limit: 12 * time.Second},
	} {
		var log errorCounter
		inBubble(t, func(t *testing.T, m *mock) {
			m.replies(dropKey)
			time.Sleep(time.Minute) // idle time is not silence
			began := time.Now()
			var lost sync.WaitGroup
			lost.Go(func() { m.want(t, "LIMIT p large", store.Unknown, "", maxReplyWait+c.timeout) })
			time.Sleep(c.limit - time.Millisecond)
			m.wantSilence(t, false)
			time.Sleep(time.Millisecond)
			m.wantSilence(t, true)
			m.want(t, "LIMIT p k", store.Decided, "+a|", 0)
			m.wantNoOutage(t)

			lost.Wait()
			if waited := time.Since(began); waited < maxReplyWait {
				t.Errorf("the check on the silent connection waited for only %v", waited)
			}
			m.wantSilence(t, true)
			time.Sleep(max(degradedFor, 2*c.limit))
			m.wantSilence(t, false)
			if log.lines.Load() != 1 || m.sent.Load() != 2 {
				t.Errorf("%d lines are logged, and 2 checks arrived %d times", log.lines.Load(), m.sent.Load())
			}
		}, log.install, func(o *Options) { o.Timeout = c.timeout })
	}
}

func TestAReplacedConnectionDeliversItsRepliesAndCloses(t *testing.T) {
	const delay = 10 * time.Second
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(delayKey(delay))
		var late sync.WaitGroup
		late.Go(func() { m.want(t, "LIMIT p slow", store.Decided, "+a|", delay) })
		synctest.Wait()
		// This check first waits for the release probe, and is sent only after the replacement.
		late.Go(func() { m.want(t, "LIMIT p k UNLESSBLOCKED 192.0.2.1", store.Decided, "+a|", delay) })
		time.Sleep(minSilence + timeout)
		m.want(t, "LIMIT p k", store.Decided, "+a|", 0)
		late.Wait()
		time.Sleep(degradedFor)
		m.wantSilence(t, false)
		m.wantNoOutage(t)
		if n := m.open.Load(); n != 3 {
			t.Errorf("%d connections are open, want one each for polls, probes and checks", n)
		}
	})
}

func TestAFailedReplacementCausesNoFailureMode(t *testing.T) {
	const delay = 10 * time.Second
	for _, login := range []string{"hang", "cut", "-ERR max number of clients reached"} {
		inBubble(t, func(t *testing.T, m *mock) {
			m.replies(delayKey(delay))
			var checks sync.WaitGroup
			checks.Go(func() { m.want(t, "LIMIT p slow", store.Decided, "+a|", delay) })
			time.Sleep(timeout) // the connection for probes is open
			var logins atomic.Int64
			m.replies(func(_ string, words []string) string {
				if len(words) > 2 && words[2] == "SETNAME" {
					logins.Add(1)
					return login
				}
				return ""
			})
			for range 90 {
				checks.Go(func() { m.want(t, "LIMIT p k", store.Decided, "+a|", delay) })
				time.Sleep(100 * time.Millisecond)
			}
			checks.Wait()
			m.wantNoOutage(t)
			if n := logins.Load(); n < 2 || n > int64(delay/replaceBackoff) {
				t.Errorf("%s: %d attempts to replace the connection in %v", login, n, delay)
			}
		})
	}
}

func TestALastingBlackHoleKeepsReadinessFailing(t *testing.T) {
	for name, callers := range map[string]int{"one caller": 1, "many callers": 15} {
		t.Run(name, func(t *testing.T) {
			var log errorCounter
			inBubble(t, func(t *testing.T, m *mock) {
				m.replies(dropKey)
				end := time.Now().Add(90 * time.Second)
				var checks sync.WaitGroup
				for i := range callers {
					checks.Go(func() {
						time.Sleep(time.Duration(i) * time.Second)
						for time.Now().Before(end) {
							m.Run(m.batch("LIMIT p large"))
						}
					})
				}
				time.Sleep(minSilence + timeout)
				for time.Now().Before(end) && !t.Failed() {
					if m.NotReady() == "" {
						t.Errorf("ready %v before the end", time.Until(end))
					}
					time.Sleep(time.Second)
				}
				if n := log.lines.Load(); n != 2 {
					t.Errorf("%d lines are logged in 90 s", n)
				}
				checks.Wait()
			}, log.install)
		})
	}
}

// Each connection gets a reply every 20 s, so no connection times out.
func TestReplacedConnectionsAreBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(delayKey(20 * time.Second))
		var checks sync.WaitGroup
		var peak int64
		for range 60 {
			checks.Go(func() { m.want(t, "LIMIT p slow", store.Decided, "+a|", time.Hour) })
			time.Sleep(time.Second)
			peak = max(peak, m.open.Load())
		}
		m.replies(delayKey(0))
		checks.Wait()
		m.wantNoOutage(t)
		if want := int64(3 + maxReplacedConns); peak != want {
			t.Errorf("up to %d connections were open, want %d", peak, want)
		}
	})
}

func TestSlowRepliesAndGrantsAreNotSilence(t *testing.T) {
	for commands, delay := range map[string]time.Duration{
		"LIMIT p slow;LIMIT p slow;LIMIT p slow": 2 * time.Second,
		"GRANT p slow 1 ID a":                    10 * time.Second,
	} {
		inBubble(t, func(t *testing.T, m *mock) {
			m.replies(delayKey(delay))
			m.want(t, commands, store.Decided, strings.Repeat("+a|", 1+strings.Count(commands, ";")), maxReplyWait)
			m.wantSilence(t, false)
		})
	}
}
