package cluster

import (
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/store"
)

// blackHole lets replication to some nodes time out, as Raft's network transport does.
type blackHole struct {
	inner
	ids *sync.Map
}

func (b blackHole) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if _, gone := b.ids.Load(id); gone {
		time.Sleep(2 * time.Second)
		return os.ErrDeadlineExceeded
	}
	return b.inner.AppendEntries(id, target, args, resp)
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

// Raft stops reading a pipeline at the first rejection, but may send more before it notices.
func TestARejectionNeverBlocksAPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, leader := raft.NewInmemTransport("leader")
		_, follower := raft.NewInmemTransport("follower")
		leader.Connect("follower", follower)
		trans := &transport{inner: leader, g: &Group{disk: new(watchedLog), acks: newAcks(), deferred: new(deferredLog), failStop: failStop{healthy: t.Context()}}}
		p, err := trans.AppendEntriesPipeline("follower", "follower")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for {
				if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse)); err != nil {
					return
				}
				rpc := <-follower.Consumer()
				rpc.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
			}
		}()
		<-p.Consumer()
		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Error("the sender is blocked")
		}
	})
}
