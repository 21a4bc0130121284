package cluster

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// starving sends one follower nothing but heartbeats, so that it knows its leader and lags.
type starving struct {
	distant
	follower *atomic.Value // raft.ServerID
}

func (s starving) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if s.follower.Load() == id && len(args.Entries) > 0 {
		return os.ErrDeadlineExceeded
	}
	return s.baseTransport.AppendEntries(id, target, args, resp)
}

func TestAFollowerThatLagsExcludesNoNewMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var starved atomic.Value
		s := newSim(t, 5, 0, func(_ int, c *Config) { c.transport = starving{distant{baseTransport: c.transport}, &starved} })
		defer s.stop()
		leader := s.leader()
		lagging, fresh := s.after(leader), s.after(s.after(leader))
		s.awaitEqualStates(t)
		starved.Store(s.nodes[lagging].id)
		defer starved.Store(raft.ServerID(""))
		s.halt(fresh)
		s.wipe(fresh)
		s.start(fresh)
		soon(t, time.Minute, "the node has joined again", func() bool { return isReady(s.node(fresh)) })

		s.isolate(fresh)
		s.link(fresh, lagging, true)
		time.Sleep(10 * time.Second)
		if kind, why := s.node(fresh).Excluded(); kind != "" {
			t.Errorf("a member that is cut off from its leader: %s", why)
		}
	})
}
