package page

import (
	"strings"

	"github.com/stint-dev/stint/server/health"
)

// The status needs no password, so it lacks what could tell a secret: an error can quote any part of a file, and the author
// of a command has the name of a user. Those who may see keys and run INFO get both from /api/revision.

type revisionView struct {
	Number int64  `json:"number"`
	TimeMs int64  `json:"time_ms"`
	Source string `json:"source"`           // files, apply or rollback
	Author string `json:"author,omitempty"` // only of files, where it names nodes
}

// redactInfo removes from INFO what the status must not show.
func redactInfo(info health.Info) {
	for name, detail := range info {
		if finding, ok := strings.CutSuffix(name, "_detail"); ok && detail != "" && strings.HasPrefix(name, "drift") {
			delete(info, name)
			info[finding+"_text"] += ". The details are in stint status"
		}
	}
	if info["revision_source"] != "files" {
		delete(info, "revision_author")
	}
}

func (s *status) addRevision(info health.Info) {
	if n := info.Number("revision"); n > 0 {
		s.Revision = &revisionView{n, info.Number("revision_time") * 1000, info["revision_source"], info["revision_author"]}
	}
	for _, d := range info.Drift() {
		if !d.IsProblem {
			s.Notes = append(s.Notes, problem{"note", d.Title, toSentence(d.Text), max(0, d.Since.UnixMilli())})
		}
	}
}

// revisionDetails is what the status withholds.
type revisionDetails struct {
	Number int64             `json:"number,omitempty"`
	Author string            `json:"author,omitempty"`
	Texts  map[string]string `json:"texts,omitempty"` // of problems and notes, by their titles
}

// readRevisionDetails is empty for a user who may not run INFO.
func (p *Page) readRevisionDetails(who visitor) (all revisionDetails) {
	if !who.Runs(p.node.Commands.Named([]byte("info"))) {
		return all
	}
	info := health.Parse(p.node.Info([][]byte{[]byte("revision")}))
	all = revisionDetails{info.Number("revision"), info["revision_author"], map[string]string{}}
	for _, d := range info.Drift() {
		all.Texts[d.Title] = toSentence(d.Text)
	}
	return all
}
