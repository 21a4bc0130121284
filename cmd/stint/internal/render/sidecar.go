package render

import (
	"cmp"
	"strings"
)

// writeSidecarRows reports whether the server is a sidecar. If so, it writes the sidecar's rows, which replace the
// rows for keys and durability.
func (r *Status) writeSidecarRows(row func(what, format string, args ...any)) bool {
	i := r.Info
	if i["upstream"] == "" {
		return false
	}
	row("sidecar", "of %s, which has the keys; connected to %s", i["upstream"], cmp.Or(i["upstream_node"], "no node"))
	if kinds := i["sidecar_follows"]; kinds != "" {
		row("follows", "the upstream's %s", strings.ReplaceAll(kinds, ",", " and "))
	}
	row("decisions", "%d allowed and %d denied here, %d forwarded, %d by a failure mode since the start",
		i.Number("sidecar_local_allowed"), i.Number("sidecar_local_refused"), i.Number("sidecar_forwarded"), i.Number("commands_not_decided"))
	row("loans", "%d, with %d tokens left", i.Number("sidecar_loan_keys"), i.Number("sidecar_loan_tokens"))
	return true
}
