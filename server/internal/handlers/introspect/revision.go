package introspect

import (
	"fmt"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/internal/config/drift"
)

// writeRevisionInfo writes the current revision and the configuration drift of all nodes. User-supplied text goes
// on separate lines, where it cannot be mistaken for a name=value pair.
func writeRevisionInfo(w *infoWriter, s *Server) {
	status := new(drift.Status)
	if s.Drift != nil {
		status = s.Drift()
	}
	unix := func(t time.Time) int64 { return max(0, t.Unix()) }
	bit := map[bool]int{true: 1}
	w.writeField("revision", status.Revision.Number)
	w.writeField("revision_time", unix(status.Revision.Time))
	w.writeField("revision_author", status.Revision.Author)
	w.writeField("revision_source", status.Revision.Source)
	w.writeField("rules_without_policy", status.RulesWithoutPolicy)
	for i, f := range status.Findings {
		name := fmt.Sprint("drift", i)
		w.writeField(name, fmt.Sprintf("cause=%s,option=%s,problem=%d,since=%d,self=%d,count=%d", f.Cause, f.Option, bit[f.Problem], unix(f.Since), bit[f.Self], f.Count))
		w.writeField(name+"_nodes", strings.Join(f.Nodes, ","))
		w.writeField(name+"_title", f.Title)
		w.writeField(name+"_text", f.Text)
		w.writeField(name+"_detail", f.Detail)
	}
}
