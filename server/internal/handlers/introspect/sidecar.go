package introspect

import "github.com/stint-dev/stint/engine/policy"

// writeSidecarFields writes a sidecar's INFO fields, including the failure mode fields that a cluster node also
// reports.
func (w *infoWriter) writeSidecarFields(s *Server) {
	if s.Sidecar == nil {
		return
	}
	u := s.Sidecar.Status()
	w.writeField("upstream", s.Sidecar.Name())
	w.writeField("upstream_up", u.Down == "")
	w.writeField("upstream_why_down", u.Down)
	w.writeField("upstream_why_degraded", u.Degraded)
	w.writeField("upstream_memory_problem", u.Memory)
	w.writeField("upstream_node", u.Node)
	w.writeField("upstream_connects", u.Connects)
	w.writeField("upstream_errors", u.Errors)
	w.writeField("upstream_recent_error", u.RecentError)
	w.writeField("upstream_policies_read_time", max(0, u.PoliciesRead.Unix()))
	w.writeField("upstream_rules_problem", u.RulesProblem)
	w.writeField("sidecar_follows", u.Follows)
	w.writeField("sidecar_local_allowed", u.Allowed)
	w.writeField("sidecar_local_refused", u.Refused)
	w.writeField("sidecar_forwarded", u.Forwarded)
	w.writeField("sidecar_borrow_commands", u.Borrows)
	w.writeField("sidecar_loan_keys", u.Keys)
	w.writeField("sidecar_loan_tokens", u.Tokens)
	w.writeField("fail_mode", s.Asker.Mode)
	w.writeField("fail_mode_active", s.Asker.Outage())
	w.writeField("fail_mode_recent", s.Asker.Failing())
	for _, mode := range policy.FailModes {
		w.writeField("failed_decisions_"+mode.String(), s.Asker.Answered[mode].Load())
	}
	w.writeField("commands_not_decided", s.Asker.NotDecided())
	w.writeField("commands_indeterminate", s.Asker.Unknown.Load())
	w.writeField("commands_resent", s.Asker.Resent.Load())
}

// writeSidecarKeyspaceNote explains why a sidecar lists no keys. The note is a "#" comment line, because parsers
// expect only databases in the Keyspace section.
func (w *infoWriter) writeSidecarKeyspaceNote(s *Server) {
	if s.Sidecar != nil {
		w.writeField("# This is a sidecar", " the keys are at its upstream "+s.Sidecar.Name())
	}
}
