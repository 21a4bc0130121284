package state

import "github.com/hashicorp/raft"

// IsProposal reports whether an entry was proposed in the term in which the log has it. A leader proposes only after
// a barrier or its last proposal was applied, so a proposal proves that the one before it in the log is committed.
func IsProposal(log *raft.Log) bool {
	if log.Type != raft.LogCommand {
		return false
	}
	e, err := parseEntry(log.Data)
	return err == nil && e.term == log.Term
}

// ApplyAhead applies the next entry before Raft has started. It must be committed. When Raft passes the entry, it is
// skipped, and until then there is no snapshot, because Raft would store it under an earlier index.
func (s *State) ApplyAhead(log *raft.Log) {
	switch log.Type {
	case raft.LogCommand:
		s.Apply(log)
	case raft.LogConfiguration:
		s.StoreConfiguration(log.Index, raft.DecodeConfiguration(log.Data))
	default:
		return // Raft does not pass it on
	}
	s.ahead.Store(log.Index)
}

// Ahead reports whether the state has entries that Raft has not passed yet.
func (s *State) Ahead() bool { return s.ahead.Load() != 0 }

// hasAhead reports whether ApplyAhead has applied the entry that Raft passes.
func (s *State) hasAhead(index uint64) bool {
	ahead := s.ahead.Load()
	if ahead == 0 {
		return false
	}
	if index >= ahead {
		s.ahead.Store(0)
	}
	return index <= ahead
}
