package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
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

// grantsPreVote asks for a pre-vote that Raft itself grants whenever it knows no leader.
func (p scriptedPeers) grantsPreVote() bool {
	p.t.Helper()
	term := p.node(0).raft.CurrentTerm()
	req := &raft.RequestPreVoteRequest{RPCHeader: p.header(2), Term: term + 1, LastLogIndex: 1000, LastLogTerm: term}
	var resp raft.RequestPreVoteResponse
	if err := p.dial().RequestPreVote("", p.addr(0), req, &resp); err != nil {
		p.t.Fatal(err)
	}
	return resp.Granted
}

// wantPreVotesDeniedFor checks both sides of the end of a grace period that begins now.
func (p scriptedPeers) wantPreVotesDeniedFor(grace time.Duration) {
	p.t.Helper()
	time.Sleep(grace - time.Millisecond)
	if p.grantsPreVote() {
		p.t.Errorf("a pre-vote is granted within %v of a vote", grace)
	}
	time.Sleep(time.Millisecond)
	if !p.grantsPreVote() {
		p.t.Errorf("a pre-vote is denied %v after a vote", grace)
	}
}

// slowVoteLog delays storing a term, and storing a vote's candidate.
type slowVoteLog struct {
	LogStore
	termDelay, voteDelay time.Duration
}

func (l slowVoteLog) Set(key, value []byte) error {
	if string(key) == keyVoteCandidate {
		time.Sleep(l.voteDelay)
	}
	return l.LogStore.Set(key, value)
}

func (l slowVoteLog) SetUint64(key []byte, value uint64) error {
	if string(key) == keyTerm && value > firstEntry.Term {
		time.Sleep(l.termDelay)
	}
	return l.LogStore.SetUint64(key, value)
}

func TestAVoterDeniesPreVotesJustAfterItsVote(t *testing.T) {
	withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
		if !p.grantsPreVote() {
			t.Error("a pre-vote is denied before any vote")
		}
		if !p.requestVote(1, 2, firstEntry) {
			t.Fatal("no vote in term 2")
		}
		g := p.node(0)
		g.elections.allowForVote(g.cfg.ElectionTimeout) // extends only a candidate's grace period
		p.wantPreVotesDeniedFor(g.cfg.ElectionTimeout / 2)
	})
}

func TestAVoterDeniesPreVotesWhileItStoresItsVote(t *testing.T) {
	const delay = 200 * time.Millisecond
	for name, log := range map[string]slowVoteLog{"the term": {termDelay: delay}, "the vote": {voteDelay: delay}} {
		t.Run(name, func(t *testing.T) {
			conf := func(_ int, c *Config) { c.Log = slowVoteLog{c.Log, log.termDelay, log.voteDelay} }
			withScriptedPeers(t, conf, func(t *testing.T, p scriptedPeers) {
				voted := make(chan bool)
				go func() { voted <- p.requestVote(1, 2, firstEntry) }()
				time.Sleep(delay / 2)
				if p.grantsPreVote() {
					t.Error("a pre-vote that arrives during the write is granted")
				}
				if !<-voted {
					t.Error("no vote in term 2")
				}
			})
		})
	}
}

func TestACandidateDeniesPreVotesWhileItsVotesMayCome(t *testing.T) {
	withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
		g := p.node(0)
		slowestVote := g.cfg.ElectionTimeout
		g.elections.allowForVote(slowestVote)
		// TimeoutNow skips the pre-vote, so the node votes for itself at once.
		if err := p.dial().TimeoutNow("", p.addr(0), &raft.TimeoutNowRequest{RPCHeader: p.header(1)}, new(raft.TimeoutNowResponse)); err != nil {
			t.Fatal(err)
		}
		p.wantPreVotesDeniedFor(g.cfg.ElectionTimeout/2 + slowestVote)
	})
}
