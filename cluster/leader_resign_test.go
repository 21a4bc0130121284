package cluster

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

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
		soon(t, (leaderWaitTimeouts+resignTimeouts)*timeout, "another node leads", func() bool {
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
		time.Sleep(4 * leaderWaitTimeouts * leader.cfg.ElectionTimeout)
		if leader.term.Load() != term || !leader.Serving() {
			t.Errorf("term %d after %d, serving %t", leader.term.Load(), term, leader.Serving())
		}
	})
}

// heartbeatsOnly loses every request with entries while on is set, as a path that drops large packets does.
type heartbeatsOnly struct {
	distant
	on *atomic.Bool
}

func (h heartbeatsOnly) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if h.on.Load() && len(args.Entries) > 0 {
		time.Sleep(2 * time.Second)
		return os.ErrDeadlineExceeded
	}
	return h.baseTransport.AppendEntries(id, target, args, resp)
}

func TestALeaderThatCommitsNothingResigns(t *testing.T) {
	for _, when := range []string{"at its barrier", "later"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var lossy [3]atomic.Bool
				s := newSim(t, 3, 0, func(i int, c *Config) { c.transport = heartbeatsOnly{distant{baseTransport: c.transport}, &lossy[i]} })
				defer s.stop()
				stuck := s.leader()
				soon(t, 5*time.Second, "all are ready", func() bool { return isReady(s.node(0)) && isReady(s.node(1)) && isReady(s.node(2)) })
				if first := s.node(stuck); when == "later" {
					lossy[stuck].Store(true)
					do(first, "take other 1")
				} else {
					stuck = s.after(stuck)
					lossy[stuck].Store(true)
					if err := first.Transfer(s.nodes[stuck].name); err != nil {
						t.Fatal(err)
					}
				}
				defer lossy[stuck].Store(false)
				time.Sleep(3 * time.Second)
				for i := range 3 {
					if status := s.node(i).Status(); status.Serving || status.Leader == nil || status.Leader.NodeID != s.nodes[stuck].name {
						t.Errorf("node %d: serving %v, leader %+v", i, status.Serving, status.Leader)
					}
				}
				soon(t, 5*time.Second, "another leader decides", func() bool { _, o := do(s.node(s.after(stuck)), "take k 1"); return o == store.Decided })
				soon(t, 5*time.Second, "all are ready again", func() bool { return isReady(s.node(0)) && isReady(s.node(1)) && isReady(s.node(2)) })
			})
		})
	}
}
