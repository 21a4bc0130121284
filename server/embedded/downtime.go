package embedded

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/grid"
)

// A gateway that fails open lets requests pass while a single server is down, and never reports them. So the server
// keeps a heartbeat on disk, and its next start stores the time since the last beat as a gap.
//
// A frozen server is down too. When it resumes, it also charges the checks that a gateway has given up on.

const (
	// maxQuickRestart is the longest downtime that opens no gap.
	maxQuickRestart = 5 * time.Second
	// heartbeatInterval bounds by how much the downtime after a kill is overstated.
	heartbeatInterval = time.Second
)

// recordDowntime stores a gap if this server is alone, and has been down for longer than maxQuickRestart. It must run
// before the files are adopted, because the requests that passed were due under the previous rules and policies.
func (s *Server) recordDowntime(tx *engine.Tx) (stored bool) {
	from, to := s.heartbeat.Last(), s.wallTime()
	downtime := time.Duration(to - from)
	if from == 0 || downtime <= maxQuickRestart || s.countMembers() != 1 {
		return false
	}
	stored = engine.GapsOf(tx).AddDowntime(from, to, s.catalog.UsedPolicies())
	if stored {
		s.log.Warn(gapWarning, "cause", string(gap.Downtime), "down_for", downtime.Round(time.Second))
	}
	return stored
}

// runHeartbeat beats until the server stops.
func (s *Server) runHeartbeat() {
	for {
		pause := heartbeatInterval
		if !s.isDeciding() && s.countMembers() == 1 {
			pause = readyPoll // the node is about to elect itself
		}
		s.beat(s.wallTime())
		asleep := time.Now() // monotonic, and after the write, so that neither a clock step nor a slow disk looks like a freeze
		select {
		case <-time.After(grid.Until(time.Now(), pause)):
		case <-s.stopping:
			return
		}
		if time.Since(asleep) > maxQuickRestart {
			s.recordFreeze()
		}
	}
}

// recordFreeze stores the time since the last beat as a downtime.
func (s *Server) recordFreeze() {
	if s.group != nil {
		// If this fails, the node has lost its leadership, and its next term begins with recordDowntime.
		_ = s.group.Update(context.Background(), func(tx *engine.Tx) { s.recordDowntime(tx) })
		return
	}
	tx := s.ks.Begin(s.decisionTime())
	defer tx.End()
	if s.recordDowntime(tx) {
		s.downtimeUnsaved.Store(true)
	}
}

// beat records that a single server is serving at the given time. A beat erases the start of the previous downtime,
// so the gap for that must be on disk first. A leader commits it before it serves.
func (s *Server) beat(now int64) {
	if s.countMembers() > 1 {
		s.heartbeat.Beat(0) // the other members decide while this one is down
		return
	}
	if !s.isDeciding() {
		return
	}
	if s.downtimeUnsaved.Load() && s.flusher.Save() != nil {
		return
	}
	s.downtimeUnsaved.Store(false)
	s.heartbeat.Beat(now)
}

func (s *Server) isDeciding() bool { return s.group == nil || s.group.Leads() }

// countMembers returns the number of nodes in all shards. It is 1 without Raft, and 0 until a node has joined.
func (s *Server) countMembers() (n int) {
	if s.peers == nil {
		return 1
	}
	shards, _ := s.peers.Shards()
	for _, shard := range shards {
		n += len(shard.Nodes)
	}
	return n
}

// wallTime returns the system's time in unix ns. The decision clock cannot measure a downtime: after a step back, it
// stands still while the server is down.
func (s *Server) wallTime() int64 {
	switch {
	case s.cfg.DebugClock != nil:
		return max(*s.cfg.DebugClock, s.ks.Latest())
	case s.cfg.Now != nil:
		return s.cfg.Now().UnixNano()
	}
	return time.Now().UnixNano()
}
