package render

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
)

// RejectedLogins counts the last minute's rejected logins of one user in a Status.
type RejectedLogins struct {
	Kind  store.LoginKind `json:"kind"`
	User  string          `json:"user,omitempty"`
	Count int64           `json:"count"`
	Nodes []string        `json:"nodes,omitempty"`
	Text  string          `json:"text"`
}

// NoteRejectedLogins adds the entries of INFO logins. They leave the state as it is.
func (r *Status) NoteRejectedLogins(i health.Info) {
	for _, l := range i.RejectedLogins() {
		r.RejectedLogins = append(r.RejectedLogins, RejectedLogins{Kind: l.Kind, User: l.User, Count: l.Count, Nodes: l.Nodes, Text: l.String()})
	}
}
