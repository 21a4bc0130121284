package introspect

import (
	"fmt"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/internal/revision/drift"
)

// infoRevision shows the revision in force, and the drift of all nodes. Users' text has lines of its own, where it cannot
// be mistaken for a field.
func infoRevision(w *infoWriter, s *Server) {
	status := new(drift.Status)
	if s.Drift != nil {
		status = s.Drift()
	}
	unix := func(t time.Time) int64 { return max(0, t.Unix()) }
	bit := map[bool]int{true: 1}
	w.line("revision", status.Revision.Number)
	w.line("revision_time", unix(status.Revision.Time))
	w.line("revision_author", status.Revision.Author)
	w.line("revision_source", status.Revision.Source)
	w.line("rules_without_policy", status.RulesWithoutPolicy)
	for i, f := range status.Findings {
		name := fmt.Sprint("drift", i)
		w.line(name, fmt.Sprintf("cause=%s,option=%s,problem=%d,since=%d,self=%d,count=%d", f.Cause, f.Option, bit[f.Problem], unix(f.Since), bit[f.Self], f.Count))
		w.line(name+"_nodes", strings.Join(f.Nodes, ","))
		w.line(name+"_title", f.Title)
		w.line(name+"_text", f.Text)
		w.line(name+"_detail", f.Detail)
	}
}
