package state

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine"
)

func TestEntriesAppliedAheadAreSkippedAndDelaySnapshots(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := New(Options{
		Keyspace: ks, Level: engine.FormatLevel, Now: time.Now, Changed: func() {},
		Fatal: func(err error) { t.Error(err) }, Fenced: func() { t.Error("an entry was applied twice") },
	})
	entry := func(index uint64) *raft.Log {
		return &raft.Log{Index: index, Term: 1, Data: AppendEntry(nil, Effects, 1, index, int64(index))}
	}
	s.ApplyAhead(entry(1))
	s.ApplyAhead(entry(2))
	for _, step := range []struct {
		passed, index uint64
		err           error
	}{{1, 2, raft.ErrNothingNewToSnapshot}, {2, 2, nil}, {3, 3, nil}} {
		s.Apply(entry(step.passed))
		snapshot, err := s.Snapshot()
		if err == nil {
			snapshot.Release()
		}
		if s.Index() != step.index || !errors.Is(err, step.err) {
			t.Errorf("%+v: index %d, snapshot error %v", step, s.Index(), err)
		}
	}
}

func TestOnlyAProposalOfItsOwnTermProvesACommit(t *testing.T) {
	data := AppendEntry(nil, Effects, 4, 1, 0)
	if !IsProposal(&raft.Log{Term: 4, Data: data}) {
		t.Error("a proposal is not recognized")
	}
	for _, e := range []raft.Log{{Term: 5, Data: data}, {Term: 4, Type: raft.LogBarrier, Data: data}, {Term: 4}} {
		if IsProposal(&e) {
			t.Errorf("%+v counts as a proposal", e)
		}
	}
}
