package cluster

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// mainLoopTrap is a log that blocks Raft's main loop, which alone reports that a follower is silent.
type mainLoopTrap struct{ released chan struct{} }

func (m mainLoopTrap) Enabled(context.Context, slog.Level) bool { return true }
func (m mainLoopTrap) WithAttrs([]slog.Attr) slog.Handler       { return m }
func (m mainLoopTrap) WithGroup(string) slog.Handler            { return m }

func (m mainLoopTrap) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "failed to contact") {
		<-m.released
	}
	return nil
}

func TestALeaderWhoseMainLoopIsBlockedResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trap := mainLoopTrap{make(chan struct{})}
		s := newSim(t, 3, 0, func(_ int, c *Config) { c.Logger = slog.New(trap) })
		defer s.stop()
		defer close(trap.released)
		allReady := func() bool { return isReady(s.node(0)) && isReady(s.node(1)) && isReady(s.node(2)) }
		leader := s.leader()
		soon(t, 5*time.Second, "all are ready", allReady)
		follower, timeout := s.after(leader), s.node(leader).cfg.ElectionTimeout
		s.halt(follower)
		time.Sleep(timeout)
		s.start(follower)

		go do(s.node(leader), "take other 1")
		time.Sleep(3 * timeout)
		if s.node(leader).Serving() {
			t.Error("the leader appends nothing while a request waits, and says that it serves")
		}
		soon(t, (electionsWaited+resignFor)*timeout, "another node leads", func() bool {
			return s.node(follower).term.Load() != 0 || s.node(s.after(follower)).term.Load() != 0
		})
		if reply, outcome := do(s.node(follower), "take k 1"); outcome != store.Decided {
			t.Errorf("the new leader does not decide: %s", reply)
		}
	})
}

func TestAnIdleLeaderDoesNotResign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		leader := s.node(s.leader())
		do(leader, "take k 1")
		term := leader.term.Load()
		time.Sleep(4 * electionsWaited * leader.cfg.ElectionTimeout)
		if leader.term.Load() != term || !leader.Serving() {
			t.Errorf("term %d after %d, serving %t", leader.term.Load(), term, leader.Serving())
		}
	})
}
