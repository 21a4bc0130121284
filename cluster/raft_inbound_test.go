package cluster

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// scriptedPeers plays the other two nodes for node 0, whose log begins with entry 1 of term 1.
type scriptedPeers struct {
	*sim
	t *testing.T
}

func withScriptedPeers(t *testing.T, conf func(int, *Config), f func(t *testing.T, p scriptedPeers)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, conf)
		defer s.stop()
		s.halt(1)
		s.halt(2)
		f(t, scriptedPeers{s, t})
	})
}

func (p scriptedPeers) dial() *raft.InmemTransport {
	_, peer := raft.NewInmemTransportWithTimeout("", time.Minute)
	peer.Connect(p.addr(0), p.trans[0])
	return peer
}

func (p scriptedPeers) header(peer int) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(p.nodes[peer].id), Addr: []byte(p.addr(peer))}
}

// mustAppend sends count entries of a term after the entry at previous. Each is a configuration, which the state
// applies without a fence.
func (p scriptedPeers) mustAppend(term uint64, previous position, count, commit uint64) {
	p.t.Helper()
	req := &raft.AppendEntriesRequest{RPCHeader: p.header(1), Term: term, PrevLogEntry: previous.Index, PrevLogTerm: previous.Term, LeaderCommitIndex: commit}
	for i := range count {
		req.Entries = append(req.Entries, &raft.Log{Index: previous.Index + 1 + i, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(p.node(0).latestConfiguration())})
	}
	var resp raft.AppendEntriesResponse
	if err := p.dial().AppendEntries("", p.addr(0), req, &resp); err != nil || !resp.Success {
		p.t.Fatalf("the append after %+v is rejected: %v", previous, err)
	}
	if req.LeaderCommitIndex != commit || req.PrevLogEntry != previous.Index {
		p.t.Errorf("the receiver has changed the sender's request: %+v", req)
	}
	synctest.Wait()
}

// snapshotAt returns a snapshot without keys.
func (p scriptedPeers) snapshotAt(last position) (*raft.InstallSnapshotRequest, io.Reader) {
	keyspace, _ := engine.New(engine.Options{Shards: 1})
	s := state.New(state.Options{Keyspace: keyspace, Changed: func() {}})
	members := p.node(0).latestConfiguration()
	s.StoreConfiguration(last.Index, members)
	frozen, _ := s.Snapshot()
	defer frozen.Release()
	snapshots := raft.NewInmemSnapshotStore()
	sink, _ := snapshots.Create(1, last.Index, last.Term, members, 1, p.dial())
	if err := frozen.Persist(sink); err != nil {
		p.t.Fatal(err)
	}
	meta, data, _ := snapshots.Open(sink.ID())
	return &raft.InstallSnapshotRequest{
		RPCHeader: p.header(1), SnapshotVersion: 1, Term: last.Term, LastLogIndex: last.Index, LastLogTerm: last.Term,
		Configuration: raft.EncodeConfiguration(members), ConfigurationIndex: 1, Size: meta.Size,
	}, data
}

func (p scriptedPeers) install(req *raft.InstallSnapshotRequest, data io.Reader) (accepted bool) {
	var resp raft.InstallSnapshotResponse
	return p.dial().InstallSnapshot("", p.addr(0), req, &resp, data) == nil && resp.Success
}

func (p scriptedPeers) mustInstall(last position) {
	p.t.Helper()
	if !p.install(p.snapshotAt(last)) {
		p.t.Fatalf("the snapshot at %+v is rejected", last)
	}
}

func (p scriptedPeers) requestVote(peer int, term uint64, last position) (granted bool) {
	req := &raft.RequestVoteRequest{RPCHeader: p.header(peer), Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term, LeadershipTransfer: true}
	var resp raft.RequestVoteResponse
	return p.dial().RequestVote("", p.addr(0), req, &resp) == nil && resp.Granted
}

func (p scriptedPeers) wantApplied(index uint64) {
	p.t.Helper()
	synctest.Wait()
	if got := p.node(0).state.Index(); got != index {
		p.t.Fatalf("the node has applied up to entry %d, want %d", got, index)
	}
}

// position identifies an entry of the log.
type position struct{ Term, Index uint64 }

var firstEntry = position{Term: 1, Index: 1}

func TestAFollowerCommitsOnlyWhatTheRequestHasVerified(t *testing.T) {
	for bug, applied := range map[seeded.Bug]uint64{seeded.None: 9, seeded.NoCommitBound: 10} {
		withScriptedPeers(t, func(_ int, c *Config) { c.bug = bug }, func(t *testing.T, p scriptedPeers) {
			p.mustAppend(2, firstEntry, 9, 8) // entry 10 is never committed
			p.mustAppend(3, position{Term: 2, Index: 9}, 0, 12)
			p.wantApplied(applied)
			if bug == seeded.None {
				p.mustAppend(3, position{Term: 2, Index: 9}, 3, 12)
				p.wantApplied(12)
			}
		})
	}
}

func TestTheLogGoesOnFromAnInstalledSnapshot(t *testing.T) {
	snapshot := position{Term: 3, Index: 10}
	for name, stale := range map[string]uint64{"before": 5, "at": 9, "after": 12} {
		t.Run("stale entries end "+name+" the snapshot", func(t *testing.T) {
			withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
				p.mustAppend(2, firstEntry, stale, 1)
				p.mustInstall(snapshot)
				if p.nodes[0].log.GetLog(2, new(raft.Log)) == nil {
					t.Error("the log keeps an uncommitted entry below the snapshot")
				}
				p.mustAppend(3, snapshot, 2, 10)
				p.mustAppend(3, snapshot, 2, 10) // the response was lost
				p.restart(0)
				p.mustAppend(4, snapshot, 1, 11)
				p.wantApplied(11)
			})
		})
	}
}

func TestAStartFinishesTheInstallationOfASnapshot(t *testing.T) {
	withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
		p.mustAppend(2, firstEntry, 5, 1)
		image := diskImage(t, p.nodes[0].log)
		p.mustInstall(position{Term: 3, Index: 10})
		p.halt(0)
		p.nodes[0].log = image
		p.start(0)
		if last, _ := image.LastIndex(); last != 0 {
			t.Errorf("the log keeps entries up to %d below the snapshot", last)
		}
		p.wantApplied(10)
	})
}

func TestALateSnapshotRollsNothingBack(t *testing.T) {
	withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
		p.mustInstall(position{Term: 2, Index: 10})
		p.mustAppend(2, position{Term: 2, Index: 10}, 5, 14)
		for index, want := range map[uint64]bool{5: false, 10: true, 12: true} {
			if got := p.install(p.snapshotAt(position{Term: 2, Index: index})); got != want {
				t.Errorf("the snapshot at %d is accepted: %t", index, got)
			}
			p.wantApplied(14)
		}
		p.mustInstall(position{Term: 2, Index: 15})
		p.wantApplied(15)
	})
}

func TestASnapshotOfAnotherHistoryStopsTheNode(t *testing.T) {
	withScriptedPeers(t, func(_ int, c *Config) { c.Fatal = func(error) {} }, func(t *testing.T, p scriptedPeers) {
		p.mustInstall(position{Term: 2, Index: 10})
		if p.install(p.snapshotAt(position{Term: 3, Index: 5})) {
			t.Error("the snapshot is accepted")
		}
		p.awaitFailure(t, 0, "empty data directory")
	})
}

func TestALeaderReplacesASnapshotThatIsTooOld(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.node(s.leader())
		i := s.after(s.leader())
		time.Sleep(time.Second)
		if err := errors.Join(s.node(i).Snapshot(), s.nodes[i].log.DeleteRange(1, 2)); err != nil {
			t.Fatal(err)
		}
		req, data := scriptedPeers{s, t}.snapshotAt(position{Term: leader.raft.CurrentTerm(), Index: 2})
		var resp raft.InstallSnapshotResponse
		if err := leader.trans.InstallSnapshot(s.node(i).id, s.addr(i), req, &resp, data); err != nil || resp.Success {
			t.Fatalf("the old snapshot is accepted: %t, %v", resp.Success, err)
		}
		soon(t, time.Second, "the leader has a snapshot as new as the follower's", func() bool {
			return leader.Status().SnapshotIndex >= s.node(i).Status().SnapshotIndex
		})
	})
}

// delayedSnapshots takes a second to begin the snapshot at one index.
type delayedSnapshots struct {
	raft.SnapshotStore
	index uint64
}

func (s delayedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if index == s.index {
		time.Sleep(time.Second)
	}
	return s.SnapshotStore.Create(v, index, term, c, cIndex, t)
}

func TestAnOwnSnapshotDoesNotHideAnInstalledOne(t *testing.T) {
	conf := func(_ int, c *Config) { c.Snapshots = delayedSnapshots{c.Snapshots, 3} }
	withScriptedPeers(t, conf, func(t *testing.T, p scriptedPeers) {
		p.mustAppend(2, firstEntry, 2, 3)
		taken := make(chan error)
		go func() { taken <- p.node(0).Snapshot() }()
		synctest.Wait()
		p.mustInstall(position{Term: 2, Index: 10})
		if err := <-taken; err != nil || p.node(0).raft.LastIndex() != 10 {
			t.Errorf("the last index is %d, want 10: %v", p.node(0).raft.LastIndex(), err)
		}
	})
}

func TestAFollowerVotesAfterItsLeaderFrozeInASnapshot(t *testing.T) {
	withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
		last := position{Term: 2, Index: 10}
		req, data := p.snapshotAt(last)
		silence, connection := io.Pipe()
		defer connection.Close()
		go p.install(req, io.MultiReader(io.LimitReader(data, 10), silence))
		synctest.Wait()
		begun := time.Now()
		if !p.requestVote(2, 3, last) || time.Since(begun) > snapshotReadTimeout {
			t.Errorf("no vote within %v", snapshotReadTimeout)
		}
		p.mustInstall(position{Term: 3, Index: 12})
		p.wantApplied(12)
	})
}

// tornVoteLog fails after a number of the writes that make up votes.
type tornVoteLog struct {
	LogStore
	writesLeft *atomic.Int64
}

func (l tornVoteLog) isTorn(key []byte) bool {
	return bytes.HasPrefix(key, []byte("LastVote")) && l.writesLeft.Add(-1) == -1
}

func (l tornVoteLog) Set(key, value []byte) error {
	if l.isTorn(key) {
		return errors.New("power cut")
	}
	return l.LogStore.Set(key, value)
}

func (l tornVoteLog) SetUint64(key []byte, value uint64) error {
	if l.isTorn(key) {
		return errors.New("power cut")
	}
	return l.LogStore.SetUint64(key, value)
}

func TestATornVoteElectsNoCandidateThatLacksEntries(t *testing.T) {
	var writesLeft atomic.Int64
	writesLeft.Store(3)
	conf := func(_ int, c *Config) {
		c.Log = tornVoteLog{c.Log, &writesLeft}
		c.Fatal = func(error) {}
	}
	withScriptedPeers(t, conf, func(t *testing.T, p scriptedPeers) {
		last := position{Term: 3, Index: 5}
		if !p.requestVote(2, 2, firstEntry) {
			t.Fatal("no vote in term 2")
		}
		p.mustAppend(3, firstEntry, 4, 5)
		if p.requestVote(1, 4, last) {
			t.Fatal("a vote is granted that is not on disk")
		}
		p.restart(0)
		if p.requestVote(2, 4, firstEntry) {
			t.Error("the candidate of term 2 gets the vote of term 4 without the committed entries")
		}
		if !p.requestVote(1, 4, last) {
			t.Error("the candidate with all entries gets no vote")
		}
		p.restart(0)
		if p.requestVote(2, 4, last) {
			t.Error("a second vote in term 4")
		}
	})
}

func TestADeposedLeaderReplicatesNothing(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.leader()
		g := s.node(leader)
		follower := s.node(s.after(leader))
		addr := s.addr(s.after(leader))
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
		req := &raft.AppendEntriesRequest{RPCHeader: header, Term: g.raft.CurrentTerm()}
		pipeline, err := g.trans.AppendEntriesPipeline(follower.id, addr)
		if err != nil {
			t.Fatal(err)
		}
		defer pipeline.Close()
		if err := g.Transfer(""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		_, errPipeline := pipeline.AppendEntries(req, new(raft.AppendEntriesResponse))
		errAppend := g.trans.AppendEntries(follower.id, addr, req, new(raft.AppendEntriesResponse))
		errSnapshot := g.trans.InstallSnapshot(follower.id, addr, &raft.InstallSnapshotRequest{RPCHeader: header, Term: req.Term}, new(raft.InstallSnapshotResponse), bytes.NewReader(nil))
		for i, err := range []error{errPipeline, errAppend, errSnapshot} {
			if !errors.Is(err, raft.ErrNotLeader) {
				t.Errorf("request %d of the old term: %v", i, err)
			}
		}
	})
}

func TestACandidateForgetsALeaderOfItsTermThatIsGone(t *testing.T) {
	withScriptedPeers(t, nil, func(t *testing.T, p scriptedPeers) {
		g := p.node(0)
		if err := p.dial().TimeoutNow("", p.addr(0), &raft.TimeoutNowRequest{RPCHeader: p.header(1)}, new(raft.TimeoutNowResponse)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		term := g.raft.CurrentTerm()
		p.mustAppend(term, position{}, 0, 0)
		if _, leader := g.raft.LeaderWithID(); leader == "" || g.raft.State() != raft.Candidate {
			t.Fatalf("hashicorp/raft no longer deviates: a %v has the leader %q", g.raft.State(), leader)
		}
		time.Sleep(g.cfg.ElectionTimeout * 3 / 4)
		if p.grantsPreVote() {
			t.Error("it grants a pre-vote just after it has heard the leader")
		}
		time.Sleep(time.Minute)
		if !p.grantsPreVote() {
			t.Error("it denies a pre-vote a minute after it has heard the leader")
		}
	})
}
