package admin

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// failureModeCounts returns the number of decisions made by each failure mode. On a node that can have outages, it
// adds zero counts, because an alert detects an increase only in a series that already exists. Each policy and
// algorithm gets a count for every mode, because a rule may choose any mode.
func failureModeCounts(s *introspect.Server) []dispatch.ModeCount {
	all := s.Asker.Counts()
	if (s.Cluster == nil && s.Sidecar == nil) || s.Asker.State == nil {
		return all
	}
	known := make(map[dispatch.ModeCount]bool, len(all))
	for _, c := range all {
		known[dispatch.ModeCount{Policy: c.Policy, Mode: c.Mode}] = true
	}
	add := func(name string) {
		for _, mode := range policy.FailModes {
			if zero := (dispatch.ModeCount{Policy: name, Mode: mode}); !known[zero] {
				all, known[zero] = append(all, zero), true
			}
		}
	}
	tx := s.Asker.State.Begin(0)
	defer tx.End()
	for _, p := range append(tx.Policies(), tx.Rules()...) {
		add(p.Name)
	}
	for _, algorithm := range policy.Algorithms() {
		add(algorithm.Word)
	}
	return all
}
