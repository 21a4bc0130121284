package cluster

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// denialSim is three nodes with stale denials. The key k has one unit left, so tooMuch is denied.
type denialSim struct {
	*sim
	old int // the first leader
	g   *Group
	log *hungLog
}

const (
	tooMuch     = "take k 2"
	denialBound = time.Second / 4 // at the election timeout of a sim
)

func inDenialSim(t *testing.T, conf func(*Config), f func(t *testing.T, s *denialSim)) {
	synctest.Test(t, func(t *testing.T) {
		logs := make([]*hungLog, 3)
		s := &denialSim{sim: newSim(t, 3, 0, func(i int, c *Config) {
			logs[i] = &hungLog{memLog: c.Log.(*memLog)}
			c.Log, c.StaleDenials = logs[i], func(int32) bool { return true }
			if conf != nil {
				conf(c)
			}
		})}
		defer s.stop()
		s.leader()
		time.Sleep(time.Second)
		s.old = s.leader()
		s.g, s.log = s.node(s.old), logs[s.old]
		got, _ := do(s.g, "take k 999999")
		do(s.g, tooMuch)
		if got != "1 1;" || !s.denies() {
			t.Fatalf("the leader replies %q, or denies nothing alone", got)
		}
		f(t, s)
	})
}

// denies reports whether the first leader answers tooMuch alone.
func (s *denialSim) denies() bool { return s.g.denials.tryDeny(batchOf(tooMuch), 0) }

// staleness replaces the leader behind its back, has the next one change k, and returns for how long after that the
// old one denies by the old state. An old leader that hears nothing steps down after half an election timeout.
func (s *denialSim) staleness() time.Duration {
	s.crash(s.old)
	for {
		if got, _ := do(s.node(s.after(s.old)), "take k 1"); got == "1 0;" {
			break
		}
	}
	changed := time.Now()
	for s.denies() {
		time.Sleep(time.Millisecond)
	}
	return time.Since(changed)
}

func TestADeposedLeaderDeniesOnlyWithinItsLease(t *testing.T) {
	inDenialSim(t, nil, func(t *testing.T, s *denialSim) {
		if stale := s.staleness(); stale <= 0 || stale > denialBound {
			t.Errorf("it denies for %v after its successor's change, want a moment of at most %v", stale, denialBound)
		}
	})
	inDenialSim(t, func(c *Config) { c.bug = seeded.NoLease }, func(t *testing.T, s *denialSim) {
		if stale := s.staleness(); stale <= denialBound {
			t.Errorf("the seeded bug is not found: it denies for only %v", stale)
		}
	})
}

// After a pause, a process reads the answers that have waited in its sockets.
func TestLateAnswersRenewNoLease(t *testing.T) {
	inDenialSim(t, nil, func(t *testing.T, s *denialSim) {
		s.isolate(s.old)
		sent, term := time.Now(), s.g.term.Load()
		time.Sleep(denialBound)
		answer := func(sent time.Time) {
			s.g.acks.recordResponse(s.node(s.after(s.old)).id, sent, &raft.AppendEntriesRequest{Term: term}, &raft.AppendEntriesResponse{Term: term, Success: true})
		}
		answer(sent)
		if s.denies() {
			t.Error("an answer to an old request renews the lease")
		}
		answer(time.Now())
		if !s.denies() {
			t.Error("an answer to a new request does not renew it")
		}
	})
}

func TestHeartbeatsKeepTheLeaseAndTheLogFollowsTheTime(t *testing.T) {
	inDenialSim(t, nil, func(t *testing.T, s *denialSim) {
		before := s.g.Status()
		for range 350 {
			time.Sleep(10 * time.Millisecond)
			if got, _ := do(s.g, tooMuch); got != "0 1;" {
				t.Fatalf("the reply is %q", got)
			}
			if lag := time.Now().UnixNano() - s.g.cfg.Keyspace.Latest(); lag > maxLogTimeLag {
				t.Fatalf("the log is %v behind an answer", time.Duration(lag))
			}
		}
		after := s.g.Status()
		if stale, entries := after.StaleDenials-before.StaleDenials, after.Entries-before.Entries; stale != 347 || entries != 3 || after.Confirmed != before.Confirmed {
			t.Errorf("3.5 s of denials: %d stale ones, %d entries, %d confirmations", stale, entries, after.Confirmed-before.Confirmed)
		}
	})
}

func TestNoStaleDenialsBeforeTheBarrier(t *testing.T) {
	inDenialSim(t, nil, func(t *testing.T, s *denialSim) {
		// The others get the next entry, but are not told that it is committed. Then their disks hang, so the
		// next leader is stuck at its barrier with a state that lacks an acknowledged change.
		if got, _ := do(s.g, "take k 1"); got != "1 0;" {
			t.Fatalf("the reply is %q", got)
		}
		synctest.Wait()
		gate := make(chan struct{})
		defer close(gate)
		others := slices.Delete(slices.Clone(s.nodes), s.old, s.old+1)
		for _, n := range others {
			n.cfg.Log.(*hungLog).hang.Store(&gate)
		}
		s.crash(s.old)
		led := false
		for range 300 {
			time.Sleep(time.Millisecond)
			for _, n := range others {
				led = led || n.raft.State() == raft.Leader
				if n.denials.tryDeny(batchOf(tooMuch), 0) {
					t.Fatalf("%s denies alone as a %v", n.name, n.raft.State())
				}
			}
		}
		if !led {
			t.Error("nobody was elected")
		}
	})
}

func TestNoStaleDenialsWhileTheDiskHangs(t *testing.T) {
	inDenialSim(t, nil, func(t *testing.T, s *denialSim) {
		gate := make(chan struct{})
		s.log.hang.Store(&gate)
		go do(s.g, "take other 1")
		synctest.Wait()
		if !s.denies() {
			t.Error("a denial waits for the commit of another key")
		}
		// It ends before a failure mode answers for the first request, and long before the watchdog notices.
		time.Sleep(s.g.cfg.DecisionTimeout / 2)
		if s.denies() {
			t.Error("a leader that cannot commit denies alone")
		}
		close(gate)
		time.Sleep(10 * time.Millisecond)
		if !s.denies() {
			t.Error("it does not deny alone when its disk is back")
		}
		s.g.disk.hungWrites.Add(1) // as for a write that no request waits for
		if s.denies() {
			t.Error("it denies alone although its watchdog has muted it")
		}
		s.g.disk.hungWrites.Add(-1)
	})
}

func TestNoStaleDenialsAfterAFailure(t *testing.T) {
	inDenialSim(t, func(c *Config) { c.Fatal = func(error) {} }, func(t *testing.T, s *denialSim) {
		s.g.fatal(errors.New("the disk has failed"))
		if s.denies() {
			t.Error("a failed node denies alone")
		}
	})
}

func TestABatchThatFallsBackIsUnchanged(t *testing.T) {
	inDenialSim(t, nil, func(t *testing.T, s *denialSim) {
		atomic, prepare, script := batchOf(tooMuch), batchOf(tooMuch), batchOf(tooMuch, tooMuch)
		atomic.Atomic, prepare.Prepare, script.Requests[1].Atomic = true, true, true
		for name, b := range map[string]*store.Batch{
			"atomic": atomic, "prepare": prepare, "script": script,
			"admission": batchOf(tooMuch, "take k 1"), "peek": batchOf(tooMuch, "peek k"), "panic": batchOf(tooMuch, "panic"),
			"deep": batchOf(slices.Repeat([]string{tooMuch}, maxDenialArgs/3+1)...),
		} {
			requests, counts, stats := len(b.Requests), s.g.count.read(), s.g.cfg.Keyspace.Stats(0)
			if s.g.denials.tryDeny(b, 0) || len(b.Out) > 0 || len(b.Requests) != requests {
				t.Errorf("%s: it is answered with %q, or cut to %d requests", name, b.Out, len(b.Requests))
			}
			if counts != s.g.count.read() || stats.Refused != s.g.cfg.Keyspace.Stats(0).Refused {
				t.Errorf("%s: it was counted", name)
			}
		}
		if !s.denies() {
			t.Error("the next batch is not denied alone")
		}
	})
}

// slotsByLength puts k into slot 1, and kk into slot 2.
func slotsByLength(c *Config) {
	c.Slots = func(r *store.Request, _ bool, dst []uint16) ([]uint16, bool) {
		return append(dst, uint16(len(r.Args[1]))), false
	}
}

func TestOnlySlotsWithARecentDenialAreProbed(t *testing.T) {
	inDenialSim(t, slotsByLength, func(t *testing.T, s *denialSim) {
		do(s.g, "take kk 999999")
		if s.g.denials.tryDeny(batchOf("take kk 2"), 0) {
			t.Error("a slot without a denial is probed")
		}
		for i, pause := range []time.Duration{hintSeconds - 1, hintSeconds - 1, hintSeconds} {
			time.Sleep(pause * time.Second)
			do(s.g, "take kk 0")
			if s.denies() != (pause < hintSeconds) { // the first commits the time
				t.Errorf("pause %d of %d s: probed is %t", i, pause, pause >= hintSeconds)
			}
		}
	})
}

func TestStaleDenialsAreOnlyForOwnedSlots(t *testing.T) {
	inDenialSim(t, slotsByLength, func(t *testing.T, s *denialSim) {
		for _, hold := range []state.Hold{state.Owned, state.Sealed, state.Absent, state.Incoming} {
			shard := &state.Shard{ID: 2}
			shard.Slots[1].Hold, shard.Slots[2].Hold = hold, state.Owned
			for _, b := range []*store.Batch{batchOf(tooMuch), batchOf("take kk 2", tooMuch)} {
				requests := len(b.Requests)
				if got := s.g.denials.ownsAllSlots(shard, b, 0, new([]uint16)); got != (hold == state.Owned) || len(b.Requests) != requests {
					t.Errorf("with hold %d: %t, and %d of %d requests are left", hold, got, len(b.Requests), requests)
				}
			}
		}
	})
}
