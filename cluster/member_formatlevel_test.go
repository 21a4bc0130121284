package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// No gate protects a cluster below store.BaseLevel, and the record of a dead member never changes.
func TestALeaderCommitsTheBaseLevelBeforeItServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		first := s.leader()
		g, dead := s.node(first), s.after(first)
		member := s.node(dead).ownMemberRecord()
		member.MaxLevel = 3
		s.halt(dead)
		time.Sleep(time.Second) // its last report has arrived
		old := state.Settings{ClusterID: g.currentClusterID(), Level: member.MaxLevel}
		if err := g.propose(t.Context(), state.SetMember, member); err != nil {
			t.Fatal(err)
		}
		if err := g.propose(t.Context(), state.SetSettings, old); err != nil {
			t.Fatal(err)
		}

		s.restart(first)
		g = s.node(s.leader())
		want := state.Settings{ClusterID: old.ClusterID, Level: store.BaseLevel}
		if got := g.state.View().Settings; got != want {
			t.Errorf("the leader serves with %+v, want %+v", got, want)
		}
		soon(t, time.Second, "the follower has the level", func() bool {
			return s.node(first).FormatLevel() == store.BaseLevel && s.node(s.after(dead)).FormatLevel() == store.BaseLevel
		})
	})
}
