package failover

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const reportInterval = 250 * time.Millisecond

var electionTimeouts = []time.Duration{100 * time.Millisecond, 330 * time.Millisecond, time.Second, 7 * time.Second, time.Minute}

// fakeState is what a fakeNode shows to its detector, and what the detector has done.
type fakeState struct {
	role           raft.RaftState
	leader         raft.ServerID
	cannotVote     bool
	heard, replied time.Time

	checks    []time.Time
	firstPoll time.Time
}

// fakeNode is a Host and its Raft in term 1. Its configuration is empty, so a poll ends before it calls anyone.
type fakeNode struct {
	Host
	raft.IndexFuture
	detector *Detector

	mu    sync.Mutex
	state fakeState
}

func startNode(t *testing.T, electionTimeout time.Duration, state fakeState) *fakeNode {
	n := &fakeNode{state: state}
	n.detector = New(n, Config{ID: "self", ElectionTimeout: electionTimeout, ReportInterval: reportInterval})
	go n.detector.Run(t.Context())
	n.detector.NoteChange()
	synctest.Wait()
	return n
}

func (n *fakeNode) update(f func(*fakeState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(&n.state)
}

func (n *fakeNode) read() fakeState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

// hearLeader delivers a heartbeat and the reply to a report.
func (n *fakeNode) hearLeader() {
	n.update(func(s *fakeState) { s.heard, s.replied = time.Now(), time.Now() })
}

func (n *fakeNode) CanVote() bool {
	n.update(func(s *fakeState) { s.checks = append(s.checks, time.Now()) })
	return !n.read().cannotVote
}

func (n *fakeNode) GetConfiguration() raft.ConfigurationFuture {
	if n.read().firstPoll.IsZero() {
		n.update(func(s *fakeState) { s.firstPoll = time.Now() })
	}
	return n
}

func (n *fakeNode) Raft() Raft                                        { return n }
func (n *fakeNode) NewestTerm() uint64                                { return 1 }
func (n *fakeNode) CurrentTerm() uint64                               { return 1 }
func (n *fakeNode) IsStoringVote() bool                               { return false }
func (n *fakeNode) LastReportReply() (time.Time, bool)                { return n.read().replied, true }
func (n *fakeNode) State() raft.RaftState                             { return n.read().role }
func (n *fakeNode) LeaderWithID() (raft.ServerAddress, raft.ServerID) { return "", n.read().leader }
func (n *fakeNode) LastContact() time.Time                            { return n.read().heard }
func (n *fakeNode) Configuration() raft.Configuration                 { return raft.Configuration{} }
func (n *fakeNode) Stats() map[string]string                          { return nil }

func startFollower(t *testing.T, electionTimeout time.Duration) *fakeNode {
	return startNode(t, electionTimeout, fakeState{role: raft.Follower, leader: "other", heard: time.Now(), replied: time.Now()})
}

func TestSilenceIsNoticedWithinOneCheckInterval(t *testing.T) {
	for _, timeout := range electionTimeouts {
		for heartbeats := range 12 { // the silence begins at many phases of the grid
			synctest.Test(t, func(t *testing.T) {
				n := startFollower(t, timeout)
				d := n.detector
				for range heartbeats {
					time.Sleep(timeout / 7)
					n.hearLeader()
				}
				silentSince := time.Now()
				expectStalled := func(after time.Duration, want bool) {
					time.Sleep(after)
					synctest.Wait()
					if d.LeaderStalled() != want {
						t.Errorf("timeout %v, %d heartbeats: after %v, want stalled = %v", timeout, heartbeats, time.Since(silentSince), want)
					}
				}
				expectStalled(d.stallTimeout()-1, false)
				expectStalled(d.checkInterval(), true)
				time.Sleep(timeout)
				late := n.read().firstPoll.Sub(silentSince.Add(d.leaderSilenceTimeout()))
				if late < 0 || late >= d.checkInterval() {
					t.Errorf("timeout %v, %d heartbeats: the poll is %v late", timeout, heartbeats, late)
				}
				n.hearLeader()
				expectStalled(d.checkInterval(), false)
			})
		}
	}
}

func TestHealthyFollowerChecksOnlyOnTheGrid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFollower(t, time.Second)
		for range 20 {
			time.Sleep(110 * time.Millisecond)
			n.hearLeader()
		}
		for _, at := range n.read().checks {
			if !at.Truncate(reportInterval).Equal(at) {
				t.Errorf("a check at %v is off the grid", at)
			}
		}
	})
}

func TestLeaderSleepsUntilItsRoleChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, time.Second, fakeState{role: raft.Leader, leader: "self", cannotVote: true})
		n.update(func(s *fakeState) { s.cannotVote = false }) // without NoteChange, but the term must still be recorded
		time.Sleep(time.Second)
		before := len(n.read().checks)
		time.Sleep(time.Minute)
		if checks := len(n.read().checks) - before; checks > 0 {
			t.Errorf("the leader made %d checks", checks)
		}
		n.update(func(s *fakeState) { s.role, s.leader = raft.Follower, "" })
		n.detector.NoteChange()
		synctest.Wait()
		if n.read().firstPoll.IsZero() {
			t.Error("the deposed leader has not polled")
		}
	})
}
