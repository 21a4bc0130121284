package cluster

import (
	"testing"
	"time"
)

func TestSlowVotesExtendElectionsUntilALeaderLasts(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.leader()
		g := s.node(s.after(leader))
		configured := g.cfg.ElectionTimeout
		want := func(when string, timeout time.Duration) {
			t.Helper()
			if c := g.raft.ReloadableConfig(); c.ElectionTimeout != timeout || c.HeartbeatTimeout != configured {
				t.Errorf("%s: an election has %v, want %v; the heartbeat timeout is %v", when, c.ElectionTimeout, timeout, c.HeartbeatTimeout)
			}
		}
		soon(t, 5*time.Second, "it follows", g.Serving)
		g.elections.allowForVote(configured)
		time.Sleep(4 * configured)
		want("after a vote that arrives once there is a leader", configured)

		other := s.after(s.after(leader))
		s.halt(other)
		s.halt(leader)
		soon(t, 5*time.Second, "it has lost the leader", func() bool { return !g.Serving() })
		g.elections.allowForVote(configured)
		g.elections.allowForVote(configured / 2)
		want("after a slow vote", 3*configured)
		g.elections.allowForVote(time.Hour)
		want("at the cap", maxElectionTimeouts*configured)

		s.start(leader)
		s.start(other)
		s.leader()
		want("with a leader that may not last", maxElectionTimeouts*configured)
		time.Sleep((maxElectionTimeouts + 1) * configured)
		want("with a new leader", configured)
	})
}
