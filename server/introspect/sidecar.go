package introspect

import "github.com/stint-dev/stint/engine/policy"

// sidecar writes the fields that only a sidecar has, and those of failure modes as a cluster does.
func (w *infoWriter) sidecar(s *Server) {
	if s.Sidecar == nil {
		return
	}
	u := s.Sidecar.Status()
	w.line("upstream", s.Sidecar.Name())
	w.line("upstream_up", u.Down == "")
	w.line("upstream_why_down", u.Down)
	w.line("upstream_why_degraded", u.Degraded)
	w.line("upstream_memory_problem", u.Memory)
	w.line("upstream_node", u.Node)
	w.line("upstream_connects", u.Connects)
	w.line("upstream_errors", u.Errors)
	w.line("upstream_recent_error", u.RecentError)
	w.line("upstream_policies_read_time", max(0, u.PoliciesRead.Unix()))
	w.line("upstream_rules_problem", u.RulesProblem)
	w.line("sidecar_follows", u.Follows)
	w.line("sidecar_local_allowed", u.Allowed)
	w.line("sidecar_local_refused", u.Refused)
	w.line("sidecar_forwarded", u.Forwarded)
	w.line("sidecar_borrow_commands", u.Borrows)
	w.line("sidecar_loan_keys", u.Keys)
	w.line("sidecar_loan_tokens", u.Tokens)
	w.line("fail_mode", s.Asker.Mode)
	w.line("fail_mode_active", s.Asker.Outage())
	w.line("fail_mode_recent", s.Asker.Failing())
	for _, mode := range policy.FailModes {
		w.line("failed_decisions_"+mode.String(), s.Asker.Answered[mode].Load())
	}
	w.line("commands_not_decided", s.Asker.NotDecided())
	w.line("commands_indeterminate", s.Asker.Unknown.Load())
	w.line("commands_resent", s.Asker.Resent.Load())
}

// keysElsewhere says why a sidecar lists no keys. It is a comment, because programs expect only databases here.
func (w *infoWriter) keysElsewhere(s *Server) {
	if s.Sidecar != nil {
		w.line("# This is a sidecar", " the keys are at its upstream "+s.Sidecar.Name())
	}
}
