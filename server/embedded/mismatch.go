package embedded

import (
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/config/drift"
	"github.com/stint-dev/stint/server/internal/revision"
)

// mismatchTracker tracks how this node's files differ from the configuration in force.
type mismatchTracker struct {
	monitor drift.Monitor
	logged  map[string]bool // options whose mismatch has been logged; used only by runPeriodicWarnings

	// The fields below apply until a revision contains policies. In that phase, this node's policies file is
	// compared with the policies file that a leader applied.
	since   time.Time // start of the mismatch, or zero if there is none; used only by runPeriodicWarnings
	overdue atomic.Bool
}

// driftStatus returns the current revision and any configuration drift from it. INFO, the metrics and the log all
// use this result.
func (s *Server) driftStatus() *drift.Status {
	o := control.Observation{State: s.view.State()}
	if s.revisions != nil {
		o = s.revisions.Observe()
	}
	inUse := drift.Rules{Requests: s.catalog.InUse(revision.Rules), Envoy: s.catalog.InUse(revision.EnvoyRules)}
	tx := s.ks.Begin(0)
	set := tx.PolicySet()
	tx.End()
	needsPolicies := inUse.Requests != nil || inUse.Envoy != nil || len(o.State.Unbilled) > 0 || revision.HasOmitted(set)
	if needsPolicies && s.hasReceivedPolicies() {
		inUse.Policies = set
	}
	status := s.mismatch.monitor.Check(o, inUse)
	if !o.State.Manages(revision.Policies) {
		status.PoliciesMismatch = s.mismatch.overdue.Load() && s.policiesDifferFromLeader()
	}
	return status
}

// hasReceivedPolicies reports whether this node's copy of the policies is usable. It is false if the node may not have
// received them yet.
func (s *Server) hasReceivedPolicies() bool {
	if s.view.State().Manages(revision.Policies) {
		return true
	}
	ready, _ := s.isReady()
	return ready
}

// hasPoliciesMismatch reports a mismatch of the policies file to INFO and the metrics. It turns false as soon as
// the files agree.
func (s *Server) hasPoliciesMismatch() bool { return s.driftStatus().PoliciesMismatch }

// policiesDifferFromLeader reports whether the active policies differ from this node's policies file. It is always
// false once a revision contains policies.
func (s *Server) policiesDifferFromLeader() bool {
	if s.cfg.isSidecar() || s.view.State().Manages(revision.Policies) { // a sidecar has the upstream's policies, and no file
		return false
	}
	tx := s.ks.Begin(0)
	defer tx.End()
	return s.policies.Differs(tx)
}

// logConfigDrift warns when a file of this node has differed from the active configuration for longer than
// drift.Grace, and logs again when the file matches.
func (s *Server) logConfigDrift() {
	m := &s.mismatch
	switch ready, _ := s.isReady(); {
	case !s.policiesDifferFromLeader():
		m.since = time.Time{}
		m.overdue.Store(false)
	case !ready: // this node's copy of the policies may be stale
	case m.since.IsZero():
		m.since = time.Now()
	case time.Since(m.since) >= drift.Grace:
		m.overdue.Store(true)
	}

	differing := map[string]bool{}
	warn := func(option string, since time.Time, text string) {
		if !m.logged[option] && !differing[option] {
			s.log.Warn("a configuration file on this node differs from the active configuration", "option", option, "since", since.UTC().Format(time.RFC3339), "problem", text)
		}
		differing[option] = true
	}
	for _, f := range s.driftStatus().Findings {
		switch {
		case !f.Self || f.Option == "":
		case f.Problem && !f.Since.IsZero():
			warn(f.Option, f.Since, f.Title+": "+f.Text)
		case m.logged[f.Option] && (f.Cause == drift.Invalid || !f.Since.IsZero()): // the file has changed, but is invalid or still differs
			differing[f.Option] = true
		}
	}
	if m.overdue.Load() {
		warn(string(revision.Policies), m.since, "the policies are not stored in a revision yet, so a failover can change them: give all nodes the same file, and reload it")
	}
	for option := range m.logged {
		if !differing[option] {
			s.log.Info("a configuration file on this node matches the active configuration again", "option", option)
		}
	}
	m.logged = differing
}
