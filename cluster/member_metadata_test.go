package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

func TestClusterAddrsReachEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		leader := s.leader()
		follower := s.after(leader)
		knows := func(want ...string) {
			t.Helper()
			soon(t, 10*time.Second, "the third node knows the addresses", func() bool {
				var got []string
				for _, n := range s.node(s.after(follower)).Status().Nodes {
					got = append(got, n.ClusterAddr)
				}
				slices.Sort(got)
				return slices.Equal(got, want)
			})
		}
		s.node(leader).SetClusterAddr("a:1")
		s.node(follower).SetClusterAddr("tls:b:1")
		knows("", "a:1", "tls:b:1")
		s.restart(follower) // without the port
		knows("", "", "a:1")
	})
}

// An older node would drop the field from its state.
func TestClusterAddrsWaitForTheFormatLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		g, old := s.node(s.leader()), s.after(s.leader())
		soon(t, 2*time.Second, "the level is raised", func() bool { return g.state.Level() >= store.ShardsLevel })
		member := s.node(old).ownMemberRecord()
		s.halt(old)
		member.MaxLevel = clusterAddrLevel - 1
		if err := g.propose(t.Context(), state.SetMember, member); err != nil {
			t.Fatal(err)
		}
		if err := g.propose(t.Context(), state.SetSettings, state.Settings{ClusterID: g.currentClusterID(), Level: member.MaxLevel}); err != nil {
			t.Fatal(err)
		}
		g.SetClusterAddr("a:1")
		shared := func() bool { return g.state.View().Members[string(g.id)].ClusterAddr != "" }
		time.Sleep(5 * time.Second)
		if shared() {
			t.Errorf("the address is in the log at level %d", g.state.Level())
		}
		s.start(old)
		soon(t, 10*time.Second, "the address is shared after the upgrade", shared)
	})
}
