package redisapi

import (
	"time"

	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

const (
	exclusionEvery = 250 * time.Millisecond // how often watchExclusion polls the exclusion state
	// exclusionGrace delays closing connections so that pending replies are sent, such as the reply to the command
	// that removed this node.
	exclusionGrace = time.Second
)

// exclusionReporter is a Cluster that can report that this node is excluded from the deployment and must serve no
// clients. cluster.Group implements it.
type exclusionReporter interface {
	Excluded() (store.Exclusion, string)
}

// exclusionReasonFunc returns the callback for dispatch.Asker.Excluded, which gives the reason why this node must serve
// no clients, or "".
func (s *Server) exclusionReasonFunc() func() string {
	group, _ := s.cfg.Cluster.(exclusionReporter)
	return func() (reason string) {
		if group != nil {
			_, reason = group.Excluded()
		}
		if reason == "" && s.info.Awaited() {
			return introspect.AwaitsShardAdd
		}
		return reason
	}
}

// watchExclusion is the goroutine that logs when this node becomes excluded, and closes the client connections open
// at that moment. Connections opened later stay open until a command is rejected, because operators need access to
// the node.
func (s *Server) watchExclusion(group exclusionReporter) {
	wait := func(d time.Duration) bool {
		select {
		case <-s.stop:
			return false
		case <-time.After(d):
			return true
		}
	}
	for was := store.Exclusion(""); wait(grid.Until(time.Now(), exclusionEvery)); {
		kind, reason := group.Excluded()
		switch {
		case kind == was:
		case kind == store.ExcludedRestore: // close nothing: the node has served no client yet, and a connection may be uploading the backup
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
