package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/pacing"
)

// Raft stops reading a pipeline at the first rejection, but may send more before it notices.
func TestARejectionNeverBlocksAPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, leader := raft.NewInmemTransport("leader")
		_, follower := raft.NewInmemTransport("follower")
		leader.Connect("follower", follower)
		trans := &transport{baseTransport: leader, g: &Group{disk: new(watchedLog), acks: newAckTracker(time.Second), deferred: new(deferredLog), pacer: pacing.New(pacing.Config{RepeatInterval: time.Second, Voters: func() []raft.ServerID { return nil }}), healthy: t.Context()}}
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
