package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestOnlyAnswersToWhatWasSentAfterwardsCount(t *testing.T) {
	a := newAckTracker(time.Second)
	begun := time.Now()
	ids := []raft.ServerID{"a", "b", "c"}
	answer := func(id raft.ServerID, sent time.Time, term uint64, success bool) {
		a.recordResponse(id, sent, &raft.AppendEntriesRequest{Term: term}, &raft.AppendEntriesResponse{Term: term, Success: success})
	}
	wants := func(want bool, when string) {
		t.Helper()
		if got, _ := a.hasQuorumSince(ids, "a", 7, begun); got != want {
			t.Errorf("%s: %v", when, got)
		}
	}
	wants(false, "no answers")
	answer("b", begun.Add(-1), 7, true)
	wants(false, "an answer to an earlier request")
	answer("b", begun.Add(1), 6, true)
	wants(false, "an answer in another term")
	answer("b", begun.Add(1), 7, false)
	wants(false, "an answer that is a refusal")
	answer("x", begun.Add(1), 7, true)
	wants(false, "an answer of who has no vote")
	answer("b", begun, 7, true)
	wants(true, "an answer to a request sent at that moment")
	if ok, _ := a.hasQuorumSince([]raft.ServerID{"b", "c"}, "a", 7, begun); ok {
		t.Error("a leader without a vote counts itself")
	}
}

func TestSilenceExcludesTheTermsOfOtherLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAckTracker(time.Second)
		a.recordLeadershipStart()
		a.recordNewMember("peer")
		time.Sleep(time.Hour) // the peer leads, and then dies
		a.recordLeadershipStart()
		time.Sleep(48 * time.Second)
		if got := a.timeSinceResponse("peer", time.Second); got != 48*time.Second {
			t.Errorf("the peer is silent for %v, want 48s", got)
		}
	})
}
