//go:build integration

package cluster

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// withLaggard runs f while a follower catches up, which takes it eight seconds.
func withLaggard(t *testing.T, f func(t *testing.T, s *sim, leader, far int)) {
	synctest.Test(t, func(t *testing.T) {
		var roundTrips sync.Map
		s := newSim(t, 3, 0, func(_ int, c *Config) { c.transport = distant{c.transport, &roundTrips} })
		defer s.stop()
		leader := s.leader()
		far := s.after(leader)
		s.halt(far)
		for range 20 * maxAppendEntries {
			do(s.node(leader), "take k 1")
		}
		roundTrips.Store(s.nodes[far].id, 400*time.Millisecond)
		s.start(far)
		soon(t, 2*time.Second, "it responds", func() bool { return s.seen(leader, far).Alive })
		f(t, s, leader, far)
	})
}

func TestATransferToAFollowerThatCatchesUpIsRefused(t *testing.T) {
	withLaggard(t, func(t *testing.T, s *sim, leader, far int) {
		g, done := s.node(leader), make(chan struct{})
		go func() {
			defer close(done)
			for range 2 {
				if err := g.Transfer(s.nodes[far].name); err == nil || !strings.Contains(err.Error(), "is catching up") {
					t.Errorf("the transfer: %v", err)
				}
				time.Sleep(time.Second)
			}
		}()
		for range 100 {
			begun := time.Now()
			if got, o := do(g, "take k 1"); o != store.Decided || time.Since(begun) > 10*time.Millisecond {
				t.Errorf("after %v: %s", time.Since(begun), got)
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
		<-done
		soon(t, time.Minute, "it has caught up", func() bool { return isReady(s.node(far)) })
		if err := g.Transfer(s.nodes[far].name); err != nil {
			t.Errorf("the transfer after it has caught up: %v", err)
		}
	})
}

func TestNoFollowerThatCatchesUpIsChosenAsSuccessor(t *testing.T) {
	withLaggard(t, func(t *testing.T, s *sim, leader, far int) {
		g, near := s.node(leader), s.after(far)
		s.halt(near)
		defer s.start(near)
		soon(t, time.Second, "the other follower is missed", func() bool { return !s.seen(leader, near).Alive })
		if err := g.Transfer(""); err == nil || !strings.Contains(err.Error(), "is catching up") {
			t.Errorf("the transfer: %v", err)
		}
		begun := time.Now()
		g.HandOver(t.Context())
		if time.Since(begun) >= g.cfg.ElectionTimeout {
			t.Errorf("a stop has waited %v for the follower", time.Since(begun))
		}
		// Its only partner for a quorum makes progress, so a leader that commits nothing meanwhile must not resign.
		term := g.raft.CurrentTerm()
		soon(t, time.Minute, "decisions resume", func() bool { _, o := do(g, "take k 1"); return o == store.Decided })
		if g.raft.CurrentTerm() != term {
			t.Error("there was an election")
		}
	})
}
