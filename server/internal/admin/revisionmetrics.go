package admin

import (
	"github.com/stint-dev/stint/server/internal/config/drift"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

func (m metrics) collectRevision(s *introspect.Server) {
	status := new(drift.Status)
	if s.Drift != nil {
		status = s.Drift()
	}
	m.gauge("revision", "Number of the configuration revision in force, or 0 if there is none.", int64(status.Revision.Number))
	m.gauge("rules_without_policy", "Rules in force whose policy does not exist, was dropped by a revision, or limits concurrency.", status.RulesWithoutPolicy)
	problems := map[drift.Cause]int{}
	for _, f := range status.Findings {
		if f.Problem {
			problems[f.Cause]++
		}
	}
	for _, cause := range drift.OfNodes {
		m.gauge("drift_problems", "Problems with the files or users of any node, by cause. stint status names the nodes.", problems[cause], "cause", string(cause))
	}
}
