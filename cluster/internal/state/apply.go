package state

import (
	"encoding/json"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// Fenced is the result of Apply for an entry that was ignored as stale or out of sequence. See Fence.
type Fenced struct{}

// Apply applies one entry of the log.
func (s *State) Apply(log *raft.Log) any {
	if s.skipAlreadyApplied(log.Index) {
		return nil
	}
	e, err := parseEntry(log.Data)
	if err != nil {
		s.o.Fatal(fmt.Errorf("entry %d: %w", log.Index, err))
		return Fenced{}
	}
	s.Lock()
	s.index.Store(log.Index)
	if !s.fence.acceptsEntry(&e, log.Term) && !(bugSwitch{s.o.Bugs}).Has(seeded.NoFence) {
		diverged := s.lacksPredecessor(&e)
		s.fenced = Fence{e.term, e.n}
		s.Unlock()
		s.o.Fenced()
		if diverged && e.term == log.Term && s.o.Diverged != nil {
			s.o.Diverged(log.Index)
		}
		return Fenced{}
	}
	s.fence = Fence{e.term, e.n}
	err = s.apply(&e)
	s.Unlock()
	if err != nil {
		s.o.Fatal(fmt.Errorf("entry %d: %w", log.Index, err))
	}
	if e.kind != Effects && e.kind != WithScripts && e.kind != ResetAll {
		s.o.Changed()
	}
	return nil
}

// lacksPredecessor reports whether this node has ignored or missed the entry that precedes e in the same term. The
// leader must have applied that predecessor before it proposed e.
func (s *State) lacksPredecessor(e *entry) bool {
	if e.term == s.fence.Term && e.n <= s.fence.N {
		return s.fenced == Fence{e.term, e.n - 1}
	}
	return e.n > 1
}

func (s *State) apply(e *entry) error {
	s.Applied.Lock()
	defer s.Applied.Unlock()
	defer s.recordApplyTime()
	switch e.kind {
	case Effects:
		return s.o.Keyspace.Apply(e.time, e.payload)
	case WithScripts:
		writeSet, err := s.applyScripts(e.payload)
		if err != nil {
			return err
		}
		return s.o.Keyspace.Apply(e.time, writeSet)
	case WithShard:
		return s.applyShard(e.time, e.payload)
	case ResetAll:
		s.o.Keyspace.Reset()
		s.o.Keyspace.BeginRefusals(0)
		return nil
	case SetMember:
		var m Member
		if err := json.Unmarshal(e.payload, &m); err != nil {
			return fmt.Errorf("%w: invalid member record: %w", errEntry, err)
		}
		s.meta.Members[m.ID] = m
	case ForgetMember:
		delete(s.meta.Members, string(e.payload))
	case SetSettings:
		var to Settings
		if err := json.Unmarshal(e.payload, &to); err != nil {
			return fmt.Errorf("%w: invalid cluster settings: %w", errEntry, err)
		}
		if err := s.checkFormatLevel(to.Level); err != nil {
			return err
		}
		s.meta.Settings = to
		s.level.Store(int64(to.Level))
	default:
		return fmt.Errorf("%w: kind %d is unknown: a newer version of stint is needed", errEntry, e.kind)
	}
	s.o.Keyspace.Advance(e.time)
	return nil
}

func (s *State) checkFormatLevel(level int) error {
	if level > s.o.Level {
		return fmt.Errorf("the cluster writes at format level %d, and this program reads up to level %d: a newer version of stint is needed", level, s.o.Level)
	}
	return nil
}

// StoreConfiguration receives each committed change of Raft's configuration. Without this method, Raft could not
// take a snapshot between a configuration change and the next write.
func (s *State) StoreConfiguration(index uint64, c raft.Configuration) {
	if s.skipAlreadyApplied(index) {
		return
	}
	s.Lock()
	s.config = c.Clone()
	s.Unlock()
	s.index.Store(index)
	s.o.Changed()
}

// IsProposal reports whether log is a command that was proposed and appended in the same term. Such an entry proves
// that the previous proposal in the log is committed, because a leader proposes only after it has applied a barrier
// or its previous proposal.
func IsProposal(log *raft.Log) bool {
	if log.Type != raft.LogCommand {
		return false
	}
	e, err := parseEntry(log.Data)
	return err == nil && e.term == log.Term
}

// ApplyAhead applies the next entry, which must be committed, before Raft has started. The entry is skipped when
// Raft delivers it again. Until then no snapshot is taken, because Raft would store the snapshot under an earlier
// index.
func (s *State) ApplyAhead(log *raft.Log) {
	switch log.Type {
	case raft.LogCommand:
		s.Apply(log)
	case raft.LogConfiguration:
		s.StoreConfiguration(log.Index, raft.DecodeConfiguration(log.Data))
	default:
		return // Raft never delivers other types to the state machine
	}
	s.ahead.Store(log.Index)
}

// Ahead reports whether ApplyAhead has applied entries that Raft has not delivered yet.
func (s *State) Ahead() bool { return s.ahead.Load() != 0 }

// skipAlreadyApplied reports whether ApplyAhead has already applied the entry at index. It clears s.ahead once Raft
// has caught up.
func (s *State) skipAlreadyApplied(index uint64) bool {
	ahead := s.ahead.Load()
	if ahead == 0 {
		return false
	}
	if index >= ahead {
		s.ahead.Store(0)
	}
	return index <= ahead
}
