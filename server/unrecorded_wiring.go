package server

import "github.com/stint-dev/stint/server/internal/unbilled"

// newUnrecordedUsageSender returns the job that sends this node's counts of unrecorded usage to the store.
func (s *Server) newUnrecordedUsageSender() *unbilled.Courier {
	asker := &s.info.Asker
	return &unbilled.Courier{
		Tally: s.cfg.Keyspace.Unrecorded(), Store: asker.Store, Source: s.info.RunID, Log: s.cfg.Log,
		Command: s.info.Commands.Named([]byte("unrecorded"), []byte("add")).Index(),
		Ready: func() bool {
			lacksCommand := asker.BeforePlans != nil && asker.BeforePlans()
			return !lacksCommand && asker.Exclusion() == ""
		},
	}
}

// FlushUnrecorded stores the last counts of unrecorded usage, or logs them. Call it after Shutdown, once no other front end
// answers requests, and before the last save.
func (s *Server) FlushUnrecorded() { s.newUnrecordedUsageSender().Finish() }
