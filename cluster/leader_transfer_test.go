package cluster

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/store"
)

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
	return h.inner.AppendEntries(id, target, args, resp)
}

func TestALeaderThatCommitsNothingResigns(t *testing.T) {
	for _, when := range []string{"at its barrier", "later"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var lossy [3]atomic.Bool
				s := newSim(t, 3, 0, func(i int, c *Config) { c.transport = heartbeatsOnly{distant{inner: c.transport}, &lossy[i]} })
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
