package cluster

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// distant delays replication to some nodes by a round trip. It has no pipeline, like a follower that is far behind.
type distant struct {
	baseTransport
	roundTrips *sync.Map // raft.ServerID to time.Duration
}

func (d distant) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if delay, ok := d.roundTrips.Load(id); ok {
		time.Sleep(delay.(time.Duration))
	}
	return d.baseTransport.AppendEntries(id, target, args, resp)
}

func (distant) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestTheLogKeptForFollowersCausesNoFurtherSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, func(_ int, c *Config) { c.SnapshotBytes = 32 << 10 })
		defer s.stop()
		g := s.node(s.leader())
		do(g, "put k "+strings.Repeat("v", 48<<10))
		for range 10 {
			time.Sleep(time.Second)
			do(g, "take other 1")
		}
		if n := g.Status().SnapshotsTaken; n != 1 {
			t.Errorf("%d snapshots, want 1", n)
		}
	})
}

// A pipeline's answers are recorded on a goroutine of their own, which can run after the next request has failed.
func TestALateAnswerDoesNotHideAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAckTracker(time.Second)
		answer := func(sent time.Time) ack {
			a.recordResponse("n", sent, &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, LeaderCommitIndex: 5},
				&raft.AppendEntriesResponse{Term: 1, LastLog: 5, Success: true})
			return a.lastAck("n")
		}
		earlier := time.Now()
		time.Sleep(time.Millisecond)
		a.recordFailure("n")
		for _, sent := range []time.Time{earlier, time.Now()} { // a coarse clock may not tell them apart
			if got := answer(sent); !got.unreachable || !got.caughtUp.IsZero() || !got.sent.Equal(sent) {
				t.Errorf("after an answer to a request from before the failure: %+v", got)
			}
		}
		time.Sleep(time.Millisecond)
		if got := answer(time.Now()); got.unreachable || !got.caughtUp.Equal(time.Now()) {
			t.Errorf("after an answer to a later request: %+v", got)
		}
	})
}
