package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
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
