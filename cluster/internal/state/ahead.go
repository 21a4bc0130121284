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
	s.ahead = log.Index
}

// hasAhead reports whether ApplyAhead has applied the entry that Raft passes.
func (s *State) hasAhead(index uint64) bool {
	has := s.ahead != 0 && index <= s.ahead
	if index >= s.ahead {
		s.ahead = 0
	}
	return has
}
