package embedded

import (
	"sync/atomic"
	"time"
)

// mismatchGrace is how long a node's policies file may differ from the one in force. Kubelets update the same volume
// up to two minutes apart.
const mismatchGrace = 5 * time.Minute

// mismatch tracks whether this node's policies file differs from the one in force.
type mismatch struct {
	since    time.Time // zero: it does not. Only the watch goroutine uses it
	reported atomic.Bool
}

func (s *Server) policiesDiffer() bool {
	if s.cfg.sidecar() { // it has the upstream's policies, and no file
		return false
	}
	tx := s.ks.Begin(0)
	defer tx.End()
	return s.policies.Differs(tx)
}

// policiesMismatch is for INFO and the metrics. It turns false as soon as the files agree.
func (s *Server) policiesMismatch() bool { return s.mismatch.reported.Load() && s.policiesDiffer() }

// warnMismatch reports a difference that has outlasted mismatchGrace, and its end.
func (s *Server) warnMismatch() {
	m := &s.mismatch
	ready, _ := s.ready()
	switch {
	case !s.policiesDiffer():
		if m.since = (time.Time{}); m.reported.Swap(false) {
			s.log.Info("the policies file of this node matches the one in force again", "file", s.cfg.PoliciesFile)
		}
	case !ready: // its copy of the policies may be behind
	case m.since.IsZero():
		m.since = time.Now()
	case time.Since(m.since) >= mismatchGrace && !m.reported.Swap(true):
		s.log.Warn("the policies file of this node differs from the one in force, so a failover can change or delete policies; give all nodes the same file, and send SIGHUP to all",
			"file", s.cfg.PoliciesFile, "since", m.since.UTC().Format(time.RFC3339))
	}
}
