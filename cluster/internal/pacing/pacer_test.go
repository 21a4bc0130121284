package pacing

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const (
	ms                = time.Millisecond
	batchInterval     = 100 * ms
	batchEntries      = 8
	batchBytes        = 1000
	repeatInterval    = 500 * ms
	heartbeatInterval = 200 * ms
	maxHedgeDelay     = 10 * ms
)

// leader plays Raft's part: it has a log whose entries are all committed, and sends requests to followers.
type leader struct {
	*Pacer
	t      *testing.T
	voters []raft.ServerID
	index  uint64
	depose context.CancelFunc
}

// withLeader runs test with a serving leader that has one entry, and no followers yet.
func withLeader(t *testing.T, test func(l *leader)) {
	synctest.Test(t, func(t *testing.T) {
		l := &leader{t: t, voters: []raft.ServerID{"leader"}}
		l.Pacer = New(Config{
			BatchInterval:     batchInterval,
			BatchEntries:      batchEntries,
			BatchBytes:        batchBytes,
			RepeatInterval:    repeatInterval,
			HeartbeatInterval: heartbeatInterval,
			MaxHedgeDelay:     maxHedgeDelay,
			Voters:            func() []raft.ServerID { return l.voters },
		})
		l.appendEntry(raft.LogNoop, 0)
		l.serve()
		test(l)
	})
}

func (l *leader) serve() {
	serving, depose := context.WithCancel(l.t.Context())
	l.depose = depose
	l.Start(serving)
}

func (l *leader) appendEntry(kind raft.LogType, size int) {
	l.index++
	l.NoteAppend([]*raft.Log{{Index: l.index, Type: kind, Data: make([]byte, size)}})
}

// newestEntry returns a request with the newest entry.
func (l *leader) newestEntry(commit uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{PrevLogEntry: l.index - 1, Entries: []*raft.Log{{Index: l.index}}, LeaderCommitIndex: commit}
}

func (l *leader) repeat() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{PrevLogEntry: l.index, LeaderCommitIndex: l.index}
}

// exchange sends a request that the follower acknowledges after delay.
func exchange(f *Follower, req *raft.AppendEntriesRequest, delay time.Duration) {
	sent := time.Now()
	f.NoteRequest(req)
	time.Sleep(delay)
	f.NoteAck(req, sent)
}

// addVoters adds a voter for each delay, which it has needed for one entry.
func (l *leader) addVoters(delays ...time.Duration) (added []*Follower) {
	for _, delay := range delays {
		id := raft.ServerID(fmt.Sprint("voter", len(l.voters)))
		l.voters = append(l.voters, id)
		f := l.Follow(id)
		exchange(f, l.newestEntry(l.index), delay)
		added = append(added, f)
	}
	return added
}

// call is a call that the pacer may hold.
type call struct {
	begun time.Time
	took  chan time.Duration
}

func startCall(f func()) call {
	c := call{begun: time.Now(), took: make(chan time.Duration, 1)}
	go func() {
		f()
		c.took <- time.Since(c.begun)
	}()
	synctest.Wait()
	return c
}

func (c call) isHeld() bool {
	synctest.Wait()
	return len(c.took) == 0
}

func (l *leader) wantHeldFor(c call, want time.Duration, what string) {
	l.t.Helper()
	if got := <-c.took; got != want {
		l.t.Errorf("%s is held for %v, want %v", what, got, want)
	}
}

// startRest offers a follower the rest that follows a request with the newest entry.
func (l *leader) startRest(f *Follower) call {
	req := l.newestEntry(l.index)
	return startCall(func() { f.RestIfSpare(req) })
}

func (l *leader) startRepeat(f *Follower) call {
	req := l.repeat()
	return startCall(func() { f.HoldRepeat(req) })
}

func (l *leader) startHeartbeat(f *Follower) call {
	return startCall(func() { l.HoldHeartbeat(f.id) })
}

// wantSpares checks the positions of the followers that rest.
func (l *leader) wantSpares(followers []*Follower, want ...int) {
	l.t.Helper()
	var got []int
	for i, f := range followers {
		if l.startRest(f).isHeld() {
			got = append(got, i)
		}
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("the spares are %v, want %v", got, want)
	}
}

func TestTheFastestMajorityIsEager(t *testing.T) {
	for _, c := range []struct {
		delays []time.Duration
		spares []int
	}{
		{delays: []time.Duration{9 * ms}},
		{delays: []time.Duration{2 * ms, ms}, spares: []int{0}},
		{delays: []time.Duration{ms, 3 * ms, 2 * ms}, spares: []int{1}},
		{delays: []time.Duration{4 * ms, ms, 3 * ms, 2 * ms}, spares: []int{0, 2}},
	} {
		t.Run(fmt.Sprint(len(c.delays)+1, " voters"), func(t *testing.T) {
			withLeader(t, func(l *leader) { l.wantSpares(l.addVoters(c.delays...), c.spares...) })
		})
	}
}

func TestNonVotersNeitherRestNorCountAsEager(t *testing.T) {
	withLeader(t, func(l *leader) {
		followers := l.addVoters(2*ms, 3*ms, ms, 4*ms)
		l.voters = l.voters[:3]
		l.wantSpares(followers, 1)
	})
}

func TestAVoterThatHasStoredNothingDoesNotCountAsEager(t *testing.T) {
	withLeader(t, func(l *leader) {
		l.voters = append(l.voters, "new")
		untried := l.Follow("new")
		exchange(untried, l.repeat(), 0)
		l.wantSpares(append(l.addVoters(ms), untried))
	})
}

func TestASpareReplacesAnEagerFollower(t *testing.T) {
	for name, fail := range map[string]func(l *leader, f *Follower){
		"slower": func(l *leader, f *Follower) {
			for range 8 {
				exchange(f, l.newestEntry(l.index), 4*ms)
			}
		},
		"frozen": func(l *leader, f *Follower) {
			f.NoteRequest(l.newestEntry(l.index))
			time.Sleep(3 * ms)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *leader) {
				followers := l.addVoters(ms, 2*ms)
				rest := l.startRest(followers[1])
				fail(l, followers[0])
				l.wantSpares(followers[1:])
				if rest.isHeld() {
					l.t.Error("the former spare still rests")
				}
				l.wantSpares(followers, 0)
			})
		})
	}
}

func TestEquallyFastFollowersDoNotTakeTurns(t *testing.T) {
	withLeader(t, func(l *leader) {
		followers := l.addVoters(11*ms, 10*ms)
		l.wantSpares(followers, 0)
		for range 20 {
			exchange(followers[0], l.newestEntry(l.index), 9*ms)
			l.wantSpares(followers, 0)
		}
	})
}

func TestWhatEndsARest(t *testing.T) {
	appendEntries := func(l *leader, count, size int) {
		for range count {
			l.appendEntry(raft.LogCommand, size)
		}
	}
	for _, c := range []struct {
		name  string
		event func(l *leader, eager, spare *Follower)
		want  time.Duration
	}{
		{"almost a batch", func(l *leader, _, _ *Follower) { appendEntries(l, batchEntries-1, batchBytes/batchEntries) }, batchInterval},
		{"entries", func(l *leader, _, _ *Follower) { appendEntries(l, batchEntries, 1) }, 0},
		{"bytes", func(l *leader, _, _ *Follower) { appendEntries(l, 2, batchBytes/2) }, 0},
		{"a change of the members", func(l *leader, _, _ *Follower) { l.appendEntry(raft.LogConfiguration, 1) }, 0},
		{"an urgent commit", func(l *leader, _, _ *Follower) { l.BeginCommit(true) }, 0},
		{"a late commit", func(l *leader, _, _ *Follower) { l.BeginCommit(false) }, minHedgeDelay},
		{"a timely commit", func(l *leader, _, _ *Follower) { l.commitIn(minHedgeDelay / 2) }, batchInterval},
		{"the eager pipeline closes", func(_ *leader, eager, _ *Follower) { eager.Close() }, 0},
		{"a read", func(l *leader, _, _ *Follower) { l.WantHeartbeats() }, batchInterval},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLeader(t, func(l *leader) {
				followers := l.addVoters(ms, 2*ms)
				rest := l.startRest(followers[1])
				c.event(l, followers[0], followers[1])
				l.wantHeldFor(rest, c.want, "the spare")
			})
		})
	}
}

func (l *leader) commitIn(took time.Duration) {
	l.BeginCommit(false)
	time.Sleep(took)
	l.EndCommit()
}

func TestACommitIsLateAfterTwiceTheUsualTime(t *testing.T) {
	for _, c := range []struct {
		name         string
		usual, stall time.Duration
		least, max   time.Duration
	}{
		{name: "fast", usual: 2 * ms, least: 4 * ms, max: 5 * ms},
		{name: "after a stall", usual: 2 * ms, stall: time.Second, least: 4 * ms, max: 6 * ms},
		{name: "slow", usual: 50 * ms, least: maxHedgeDelay, max: maxHedgeDelay},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLeader(t, func(l *leader) {
				spare := l.addVoters(ms, 2*ms)[1]
				for range 50 {
					l.commitIn(c.usual)
				}
				l.commitIn(max(c.usual, c.stall))
				rest := l.startRest(spare)
				l.BeginCommit(false)
				if got := <-rest.took; got < c.least || got > c.max {
					l.t.Errorf("the spare gets the entry after %v, want %v to %v", got, c.least, c.max)
				}
			})
		})
	}
}

// A follower applies an entry only when a later request says that the entry is committed.
func TestASpareDoesNotRestBeforeItKnowsThatAnUrgentEntryIsCommitted(t *testing.T) {
	for name, appendUrgently := range map[string]func(l *leader){
		"urgent": func(l *leader) {
			l.BeginCommit(true)
			l.appendEntry(raft.LogCommand, 1)
			l.EndCommit()
		},
		"late": func(l *leader) {
			l.appendEntry(raft.LogCommand, 1)
			l.commitIn(maxHedgeDelay)
		},
		"suspended": func(l *leader) {
			resume := l.Suspend()
			l.appendEntry(raft.LogCommand, 1)
			resume()
		},
		"a new leadership": func(l *leader) {
			l.depose()
			l.appendEntry(raft.LogCommand, 1)
			l.serve()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *leader) {
				followers := l.addVoters(ms, 2*ms)
				appendUrgently(l)
				exchange(followers[1], l.newestEntry(l.index-1), 2*ms)
				l.wantSpares(followers)
				l.appendEntry(raft.LogCommand, 1)
				exchange(followers[1], l.newestEntry(l.index-1), 2*ms)
				l.wantSpares(followers, 1)
			})
		})
	}
}

func TestWhatEndsAllHolds(t *testing.T) {
	for name, end := range map[string]func(l *leader, f *Follower){
		"a suspension":              func(l *leader, _ *Follower) { l.Suspend() },
		"the end of the leadership": func(l *leader, _ *Follower) { l.depose() },
		"the pipeline closes":       func(_ *leader, f *Follower) { f.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *leader) {
				spare := l.addVoters(ms, 2*ms)[1]
				startCalls := func() map[string]call {
					return map[string]call{"batch": l.startRest(spare), "repeat": l.startRepeat(spare), "heartbeat": l.startHeartbeat(spare)}
				}
				calls := startCalls()
				time.Sleep(ms)
				end(l, spare)
				for kind, c := range calls {
					l.wantHeldFor(c, ms, "a waiting "+kind)
				}
				for kind, c := range startCalls() {
					l.wantHeldFor(c, 0, "a later "+kind)
				}
			})
		})
	}
}

func TestSuspensionsNest(t *testing.T) {
	withLeader(t, func(l *leader) {
		followers := l.addVoters(ms, 2*ms)
		resumeOuter := l.Suspend()
		resumeInner := l.Suspend()
		resumeInner()
		l.wantSpares(followers)
		resumeOuter()
		l.wantSpares(followers, 1)
	})
}

func TestOnlyARequestWithoutNewsIsHeldAsARepeat(t *testing.T) {
	withLeader(t, func(l *leader) {
		f := l.addVoters(0)[0]
		l.wantHeldFor(l.startRepeat(f), repeatInterval, "a repeat")
		l.wantHeldFor(startCall(func() { f.HoldRepeat(l.newestEntry(l.index)) }), 0, "an entry")

		stale := l.repeat()
		repeat := l.startRepeat(f)
		time.Sleep(ms)
		l.appendEntry(raft.LogCommand, 1)
		l.wantHeldFor(repeat, ms, "a repeat before an entry")
		l.wantHeldFor(startCall(func() { f.HoldRepeat(stale) }), 0, "a repeat that was built before an entry")
		l.wantHeldFor(l.startRepeat(f), 0, "a new commit index")
	})
}

func TestRepeatsAreNotHeldOnASlowLink(t *testing.T) {
	withLeader(t, func(l *leader) {
		f := l.addVoters(0)[0]
		exchange(f, l.repeat(), maxHedgeDelay+ms)
		l.wantHeldFor(l.startRepeat(f), 0, "a repeat after a slow round trip")
		exchange(f, l.repeat(), ms)
		if !l.startRepeat(f).isHeld() {
			l.t.Error("a repeat is not held after the link has recovered")
		}
	})
}

func TestAHeartbeatIsDueAnIntervalAfterTheLastAcknowledgedRequestWasSent(t *testing.T) {
	withLeader(t, func(l *leader) {
		f := l.addVoters(ms)[0]
		heartbeat := l.startHeartbeat(f)
		for range 10 {
			exchange(f, l.repeat(), 50*ms)
		}
		f.NoteRequest(l.repeat()) // never acknowledged
		l.wantHeldFor(heartbeat, 9*50*ms+heartbeatInterval, "the heartbeat")
		l.wantHeldFor(l.startHeartbeat(f), 0, "the next heartbeat")
	})
}

func TestAReadGetsHeartbeatsUntilALaterRequestIsAcknowledged(t *testing.T) {
	withLeader(t, func(l *leader) {
		f := l.addVoters(ms)[0]
		heartbeat := l.startHeartbeat(f)
		sent := time.Now()
		f.NoteRequest(l.repeat())
		time.Sleep(ms)
		l.WantHeartbeats()
		l.wantHeldFor(heartbeat, ms, "a waiting heartbeat")

		time.Sleep(ms)
		f.NoteAck(l.repeat(), sent)
		l.wantHeldFor(l.startHeartbeat(f), 0, "a heartbeat after the response to an earlier request")
		exchange(f, l.repeat(), 0)
		l.wantHeldFor(l.startHeartbeat(f), heartbeatInterval, "a heartbeat after the confirmation")
	})
}
