package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// confirmsAlone says whether a leader that reaches no other voter, but a node
// without a vote, takes itself for confirmed.
func confirmsAlone(t *testing.T, bug seeded.Bug) (alone bool) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 4, 1, func(_ int, c *Config) { c.bug = bug })
		defer s.stop()
		time.Sleep(5 * time.Second)
		for i, n := range s.nodes[:3] {
			if n.term.Load() == 0 {
				continue
			}
			for j := range 3 {
				if j != i {
					s.link(i, j, false)
				}
			}
			time.Sleep(time.Millisecond) // a request of the same virtual instant may have passed before the cut
			// Raft itself notices after the lease of half a second.
			alone = n.confirmLeadership(t.Context(), n.term.Load(), time.Now())
			return
		}
		t.Error("nobody leads")
	})
	return alone
}

func TestALeaderIsConfirmedByVotersOnly(t *testing.T) {
	if confirmsAlone(t, seeded.None) {
		t.Error("a leader that no voter can hear is confirmed")
	}
	if !confirmsAlone(t, seeded.VerifyLeader) {
		t.Error("the fault verifyleader is not noticed")
	}
}
