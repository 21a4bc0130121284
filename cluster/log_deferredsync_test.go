package cluster

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine/store"
)

// syncingLog is a disk whose memLog has only what is synced. Syncs that overlap may end in any order.
type syncingLog struct {
	*memLog
	name string
	sync atomic.Int64 // how long an append that begins now takes, ns
}

func (l *syncingLog) Store() string { return l.name }

func (l *syncingLog) StoreLogs(entries []*raft.Log) error {
	time.Sleep(time.Duration(l.sync.Load()))
	return l.memLog.StoreLogs(entries)
}

// syncingSim is a cluster of three on such disks, with a leader that has nothing to do.
type syncingSim struct {
	*sim
	t                  *testing.T
	disks              [3]*syncingLog
	lead, first, other int // the leader and its two followers
}

func inSyncingSim(t *testing.T, logStore string, bug seeded.Bug, f func(s *syncingSim)) {
	synctest.Test(t, func(t *testing.T) {
		s := &syncingSim{t: t}
		s.sim = newSim(t, 3, 0, func(i int, c *Config) {
			s.disks[i] = &syncingLog{memLog: c.Log.(*memLog), name: logStore}
			c.Log, c.bug, c.Fatal = s.disks[i], bug, func(error) {}
		})
		defer s.stop()
		s.leader()
		time.Sleep(5 * time.Second)
		s.lead = s.leader()
		s.first, s.other = s.after(s.lead), s.after(s.after(s.lead))
		f(s)
	})
}

// longSync is too short for the watchdog.
const longSync = 900 * time.Millisecond

// takeUnsynced has the leader propose an entry that it needs longSync for. Later appends take no time.
func (s *syncingSim) takeUnsynced() (index uint64, outcome <-chan store.Outcome) {
	g, done := s.node(s.lead), make(chan store.Outcome, 1)
	s.disks[s.lead].sync.Store(int64(longSync))
	go func() { _, o := do(g, "take k 1"); done <- o }()
	synctest.Wait()
	s.disks[s.lead].sync.Store(0)
	index = g.raft.LastIndex()
	if s.synced(s.lead, index) || !s.synced(s.first, index) {
		s.t.Fatalf("entry %d is not replicated while the leader syncs it", index)
	}
	return index, done
}

func (s *syncingSim) synced(node int, index uint64) bool {
	return s.disks[node].GetLog(index, new(raft.Log)) == nil
}

// loseTheEntry cuts the leader's power while only the first follower has its entry, and has the other two go on without it.
func (s *syncingSim) loseTheEntry() (outcome store.Outcome, left string) {
	s.link(s.lead, s.other, false)
	_, done := s.takeUnsynced()
	time.Sleep(longSync * 2 / 3) // longer than a client waits
	outcome = <-done
	for i := range s.nodes {
		s.isolate(i)
	}
	image := diskImage(s.t, s.nodes[s.lead].log)
	s.halt(s.lead)
	s.nodes[s.lead].log = image
	s.start(s.lead)
	s.link(s.lead, s.other, true)
	soon(s.t, time.Minute, "a decision", func() bool {
		var o store.Outcome
		left, o = do(s.node(s.other), "peek k")
		return o == store.Decided
	})
	return outcome, left
}

// Each scenario returns the damage that it sees. There must be none, unless its wait is left out.
func TestNothingReliesOnAnEntryThatTheLeaderHasNotSynced(t *testing.T) {
	for bug, scenario := range map[seeded.Bug]func(s *syncingSim) string{
		seeded.NoApplyWait: func(s *syncingSim) string {
			if outcome, left := s.loseTheEntry(); outcome == store.Decided && left != "999999;" {
				return "an acknowledged unit is lost"
			}
			return ""
		},
		seeded.NoCommitWait: func(s *syncingSim) string {
			s.loseTheEntry()
			s.connect(s.first)
			time.Sleep(20 * time.Second)
			if err := s.node(s.first).failure(); err != nil {
				return err.Error()
			}
			return ""
		},
		seeded.NoAppendWait: func(s *syncingSim) string {
			index, _ := s.takeUnsynced()
			s.node(s.lead).raft.Barrier(0) // as for a backup
			time.Sleep(longSync / 2)
			if s.synced(s.lead, index+1) && !s.synced(s.lead, index) {
				return "a crash would leave a gap in the log"
			}
			return ""
		},
		seeded.NoTermWait: func(s *syncingSim) string {
			index, _ := s.takeUnsynced()
			old, next := s.node(s.lead), s.node(s.first)
			s.disks[s.first].sync.Store(int64(longSync / 4)) // so that its first request has no entry
			old.raft.LeadershipTransferToServer(next.id, s.addr(s.first))
			time.Sleep(longSync / 2)
			if next.raft.State() != raft.Leader {
				s.t.Fatal("the leader is not deposed")
			}
			if next.acks.lastAck(old.id).match >= index && !s.synced(s.lead, index) {
				return "a crash would lose an entry that the node has acknowledged"
			}
			return ""
		},
	} {
		t.Run(string(bug), func(t *testing.T) {
			for _, with := range []seeded.Bug{seeded.None, bug} {
				inSyncingSim(t, "wal", with, func(s *syncingSim) {
					if damage := scenario(s); (damage == "") != (with == seeded.None) {
						t.Errorf("with the bug %q, the damage is %q", with, damage)
					}
				})
			}
		})
	}
}

func TestHowManySyncsInARowACommitTakes(t *testing.T) {
	const sync = 20 * time.Millisecond
	command := func(g *Group) error {
		if got, o := do(g, "take k 1"); o != store.Decided {
			return fmt.Errorf("%v: %s", o, got)
		}
		return nil
	}
	barrier := func(g *Group) error { return g.raft.Barrier(0).Error() }
	members := func(g *Group) error {
		self := g.latestConfiguration().Servers[0]
		return g.raft.AddVoter(self.ID, self.Address, 0, 0).Error()
	}
	for _, c := range []struct {
		logStore, what string
		commit         func(*Group) error
		syncs          time.Duration
	}{{"wal", "a command", command, 1}, {"wal", "a barrier", barrier, 2}, {"wal", "the members", members, 2}, {"bolt", "a command", command, 2}} {
		inSyncingSim(t, c.logStore, seeded.None, func(s *syncingSim) {
			for _, d := range s.disks {
				d.sync.Store(int64(sync))
			}
			begun := time.Now()
			if err := c.commit(s.node(s.lead)); err != nil || time.Since(begun) != c.syncs*sync {
				s.t.Errorf("%s in %s takes %v, want %v: %v", c.what, c.logStore, time.Since(begun), c.syncs*sync, err)
			}
		})
	}
}

func TestTheWatchdogCoversADeferredWrite(t *testing.T) {
	inSyncingSim(t, "wal", seeded.None, func(s *syncingSim) {
		g := s.node(s.lead)
		s.disks[s.lead].sync.Store(int64(exitAfter + 10*time.Second))
		if _, o := do(g, "take k 1"); o != store.Unknown {
			s.t.Errorf("the outcome is %v", o)
		}
		time.Sleep(8 * time.Second)
		if got, _ := do(s.node(s.first), "peek k"); got != "999999;" {
			s.t.Errorf("the followers, which have the entry, answer %q", got)
		}
		time.Sleep(exitAfter + 5*time.Second)
		if err := g.failure(); err == nil || !strings.Contains(err.Error(), "the disk hangs") {
			s.t.Errorf("the node ends with %v", err)
		}
	})
}

func TestCloseWaitsForADeferredWrite(t *testing.T) {
	inSyncingSim(t, "wal", seeded.None, func(s *syncingSim) {
		index, _ := s.takeUnsynced()
		s.isolate(s.lead)
		s.halt(s.lead)
		if !s.synced(s.lead, index) {
			s.t.Error("the log is closed before its last write has ended")
		}
	})
}

func TestAnEntryWhoseWriteHasFailedIsNotServed(t *testing.T) {
	inSyncingSim(t, "wal", seeded.None, func(s *syncingSim) {
		g := s.node(s.lead)
		index, _ := s.takeUnsynced()
		g.fatal(syscall.EIO)
		var e raft.Log
		if err := g.deferred.GetLog(index, &e); err != nil || e.Term != 0 {
			s.t.Errorf("a successor would find its entry of term %d here: %v", e.Term, err)
		}
	})
}
