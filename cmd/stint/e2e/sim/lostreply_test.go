//go:build unix

package sim

import "time"

// loseReplies kills a leader of a system that has recovered, while it holds a request of each front end. Random faults
// lose the reply to a limit in mode closed too rarely for the coverage to rely on. Only every third seed has the time.
// It reports whether service resumes.
func (s *system) loseReplies() (resumed bool) {
	if len(s.plan.shards) != 1 || s.plan.size(0) < 3 || s.plan.calm || s.plan.seed%3 != 1 {
		return true
	}
	const sync = 200 * time.Millisecond
	leader, d := s.shards[0].AwaitLeader(), newDice(s.plan.seed, 5)
	leader.Disk.SetSyncTime(sync)
	for _, via := range mixedFrontEnds {
		next := s.newSeries(d, via, pick(d, s.shards[0].Without(leader)...), [2]policy{failClosed, failError})
		s.operators.Go(func() { s.sendSeries(next) })
	}
	<-time.After(sync / 2)
	leader.Kill()
	leader.Disk.SetSyncTime(s.plan.syncTime)
	s.operators.Wait()
	s.start(leader)
	return s.awaitService()
}
