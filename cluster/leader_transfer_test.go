package cluster

import (
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/store"
)

func TestATransferNeverWaitsForAnUnreachableNode(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.leader()
		dead := min((leader+1)%3, (leader+2)%3) // Raft's own choice in an idle cluster
		time.Sleep(time.Second)
		s.halt(dead)
		time.Sleep(time.Second)
		if err := s.node(leader).Transfer(s.nodes[dead].name); err == nil || !strings.Contains(err.Error(), "unreachable") {
			t.Errorf("a transfer to the dead node: %v", err)
		}
		if err := s.node(leader).Transfer(""); err != nil {
			t.Error(err)
		}
	})
}

// blackHole lets replication to some nodes time out, as Raft's network transport does.
type blackHole struct {
	baseTransport
	ids *sync.Map
}

func (b blackHole) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if _, gone := b.ids.Load(id); gone {
		time.Sleep(2 * time.Second)
		return os.ErrDeadlineExceeded
	}
	return b.baseTransport.AppendEntries(id, target, args, resp)
}

func (blackHole) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestRepeatedTransfersToAFrozenNodeDoNotHaltTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gone sync.Map
		s := newSim(t, 3, 0, func(_ int, c *Config) { c.transport = blackHole{c.transport, &gone} })
		defer s.stop()
		defer gone.Clear()
		leader := s.leader()
		time.Sleep(time.Second)
		g, frozen := s.node(leader), s.nodes[s.after(leader)]
		gone.Store(frozen.id, true)
		do(g, "take k 1")
		for range 2 {
			time.Sleep(10 * time.Millisecond)
			if g.Transfer(frozen.name) == nil {
				t.Fatal("the transfer has succeeded")
			}
		}
		time.Sleep(10 * time.Second)
		if got, o := do(g, "take k 1"); o != store.Decided {
			t.Error(got)
		}
	})
}
