package redisapi

import "github.com/stint-dev/stint/server/internal/command/billing"

// newUnrecordedUsageSender returns the job that sends this node's counts of unrecorded usage to the store.
// Unrecorded usage is missing from the usage history, for example because a failure mode allowed it.
func (s *Server) newUnrecordedUsageSender() *billing.Courier {
	asker := &s.info.Asker
	return &billing.Courier{
		Tally: s.cfg.Keyspace.Unrecorded(), Store: asker.Store, Source: s.info.RunID, Log: s.cfg.Log,
		Command: s.info.Commands.Named([]byte("unrecorded"), []byte("add")).Index(),
		Ready:   func() bool { return asker.Exclusion() == "" },
	}
}

// FlushUnrecorded stores the remaining counts of unrecorded usage, and logs those that it cannot store. Call it
// after Shutdown and after all other front ends have stopped, but before the final save.
func (s *Server) FlushUnrecorded() { s.unrecorded.Finish() }
