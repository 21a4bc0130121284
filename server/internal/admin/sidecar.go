package admin

import (
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// serveSidecarIndex replaces the admin UI in a sidecar, where the UI would show an empty keyspace.
func (h *handler) serveSidecarIndex(w http.ResponseWriter, r *http.Request) {
	status := http.StatusNotFound
	if r.URL.Path == "/" {
		status = http.StatusOK
	}
	_, paths, _ := strings.Cut(index, "\n")
	writePlainText(w, status, "This is a sidecar. Keys, policies and the admin UI are at its upstream "+h.node.Sidecar.Name()+". This port serves:\n"+paths)
}

// collectKeyspaceOrUpstream emits the keyspace metrics or, in a sidecar, the upstream metrics. A sidecar has no
// keys, and its decisions are counted by its upstream.
func (m metrics) collectKeyspaceOrUpstream(s *introspect.Server) {
	if s.Sidecar == nil {
		m.collectKeyspace(s)
		return
	}
	u := s.Sidecar.Status()
	m.gauge("upstream_up", "1 while a node of the upstream responds to this sidecar. The label has --upstream.", u.Down == "", "upstream", s.Sidecar.Name())
	m.gauge("upstream_degraded", "1 if the upstream responds, but within the last 10 s has lacked memory, a policy or a shard, or had a silent connection.", u.Degraded != "")
	m.counter("upstream_connects_total", "How often the sidecar has chosen a node of its upstream.", u.Connects)
	m.counter("upstream_errors_total", "Commands that the upstream has rejected, and policies that could not be read. The log has the text.", u.Errors)
	m.gauge("upstream_policies_read_timestamp_seconds", "Unix time when the upstream's policies were last read, or 0 if they never were.", u.PoliciesRead)
	const local = "Requests that the sidecar has decided with borrowed tokens. The result is allowed or refused (denied)."
	m.counter("sidecar_local_decisions_total", local, u.Allowed, "result", "allowed")
	m.counter("sidecar_local_decisions_total", local, u.Refused, "result", "refused")
	m.counter("sidecar_forwarded_total", "Requests that the upstream has decided for the sidecar.", u.Forwarded)
	m.counter("sidecar_indeterminate_total", "Requests that were forwarded and whose outcome is unknown.", s.Asker.Unknown.Load())
	m.counter("sidecar_borrow_commands_total", "BORROW commands that the sidecar has sent for its own loans.", u.Borrows)
	m.gauge("sidecar_loan_keys", "Keys that the sidecar borrows for.", u.Keys)
	m.gauge("sidecar_loan_tokens", "Borrowed tokens that are not used yet.", u.Tokens)
}
