package server

import (
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/probe"
)

const (
	exclusionEvery = 250 * time.Millisecond // how often the state is read
	// exclusionGrace lets replies leave before connections are closed, such as that to the node's own removal.
	exclusionGrace = time.Second
)

// exclusionReporter is a Cluster that can tell that its node is no part of the deployment, as cluster.Group does.
type exclusionReporter interface {
	Excluded() (store.Exclusion, string)
}

// exclusionReasonFunc implements ask.Asker.Excluded.
func (s *Server) exclusionReasonFunc() func() string {
	group, _ := s.cfg.Cluster.(exclusionReporter)
	return func() (reason string) {
		if group != nil {
			_, reason = group.Excluded()
		}
		if reason == "" && s.info.Awaited() {
			return probe.Awaited
		}
		return reason
	}
}

// watchExclusion is the goroutine that logs when the node is excluded, and closes the connections that it has then.
// Later ones stay until a command is refused, because operators need them.
func (s *Server) watchExclusion(group exclusionReporter) {
	wait := func(d time.Duration) bool {
		select {
		case <-s.stop:
			return false
		case <-time.After(d):
			return true
		}
	}
	for was := store.Exclusion(""); wait(exclusionEvery); {
		kind, reason := group.Excluded()
		switch {
		case kind == was:
		case kind == store.ExcludedRestore: // it has served no client, and one connection may be bringing the backup
			s.cfg.Log.Warn("this node serves no clients yet", "why", reason)
		case kind == "" && was == store.ExcludedRestore:
			s.cfg.Log.Info("this node no longer waits for a backup")
		case kind == "":
			s.cfg.Log.Info("this node serves clients again")
		default:
			s.cfg.Log.Error("this node serves no clients, and closes their connections", "why", reason)
			clients := s.info.ClientIDs()
			if !wait(exclusionGrace) {
				return
			}
			for _, id := range clients {
				s.transport.Kill(id)
			}
		}
		was = kind
	}
}
