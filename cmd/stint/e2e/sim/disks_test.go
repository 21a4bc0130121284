//go:build unix

package sim

import (
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const lostAppend = "an unsynced append lost"

// planDisks gives the disks a sync time, and every other plan with faults a crash that is aimed at it.
func planDisks(s *scheduler) {
	s.syncTime = pick(s.dice, 0, time.Millisecond, 2*time.Millisecond, 5*time.Millisecond)
	if !s.calm && s.oneIn(2) {
		s.at = s.between(200*time.Millisecond, duration-4*time.Second)
		loseUnsynced(s)
	}
}

// loseUnsynced crashes a leader whose entries reach a quorum only if its own unsynced copy is counted. Often the
// followers that have them crash too, so that the leader comes back to a quorum that knows nothing of them.
func loseUnsynced(s *scheduler) {
	t := s.replica()
	if t == nil {
		return
	}
	t.leader = true
	sync, together := s.between(60*time.Millisecond, 400*time.Millisecond), !s.oneIn(4)
	var reached, cut harness.Group
	s.then(0, func(s *system) {
		followers := t.group(s).Without(t.in(s))
		reached, cut = followers[:len(followers)/2], followers[len(followers)/2:]
		t.in(s).Disk.SetSyncTime(sync)
		s.setFaults(t.in(s), cut.Names(), testnet.Fault{Drop: true})
	}, "a sync takes %v on %v, which reaches half of its followers", sync, t)
	s.then(s.between(100*time.Millisecond, 700*time.Millisecond), func(s *system) {
		t.in(s).Kill()
		for _, n := range reached {
			if together {
				n.Kill()
			}
		}
		t.in(s).Disk.SetSyncTime(s.plan.syncTime)
		s.setFaults(t.in(s), cut.Names(), testnet.Fault{})
	}, "it crashes (with those followers: %t)", together)
	s.then(s.between(time.Millisecond, 300*time.Millisecond), t.start, "start it (%v)", t)
	s.then(s.between(time.Second, 4*time.Second), func(s *system) { s.start(reached...) }, "start those followers")
}
