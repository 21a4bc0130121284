package render

import "time"

// Revision is the revision of the configuration in a Status.
type Revision struct {
	Number int64  `json:"number"`
	Time   int64  `json:"time"` // unix seconds
	Author string `json:"author"`
	Source string `json:"source"` // files, apply or rollback
}

// Drift is a configuration drift finding in a Status. docs/reference/info.md lists the causes.
type Drift struct {
	Cause   string   `json:"cause"`
	Option  string   `json:"option,omitempty"`
	Problem bool     `json:"problem"`
	Since   int64    `json:"since,omitempty"` // when the difference began, in unix seconds
	Count   int64    `json:"count"`
	Nodes   []string `json:"nodes"`
	Text    string   `json:"text"`
}

func (r *Status) loadRevisionAndDrift() {
	i := r.Info
	if n := i.Number("revision"); n > 0 {
		r.Revision = &Revision{n, i.Number("revision_time"), i["revision_author"], i["revision_source"]}
	}
	for _, d := range i.Drift() {
		r.Drift = append(r.Drift, Drift{d.Cause, d.Option, d.IsProblem, max(0, d.Since.Unix()), d.Count, d.Nodes, d.String()})
	}
}

// describeRevisionOrigin says how a revision was made and by whom. For a revision adopted from the nodes' files,
// author has the form "files of n1, n2".
func describeRevisionOrigin(source, author string) string {
	switch source {
	case "files":
		return "from the " + author
	case "apply":
		return "with stint apply by " + author
	case "rollback":
		return "with stint config rollback by " + author
	}
	return "by " + author
}

// writeRevisionRows writes the revision, and the drift findings that are not problems.
func (r *Status) writeRevisionRows(row func(what, format string, args ...any)) {
	if v := r.Revision; v != nil {
		row("revision", "%d, made %s %s", v.Number, time.Unix(v.Time, 0).UTC().Format(time.RFC3339), describeRevisionOrigin(v.Source, v.Author))
	}
	for _, d := range r.Drift {
		switch {
		case d.Problem:
		case d.Since > 0:
			row("drift", "for %s: %s", max(0, r.Info.Now().Sub(time.Unix(d.Since, 0))).Truncate(time.Second), d.Text)
		default:
			row("note", "%s", d.Text)
		}
	}
}
