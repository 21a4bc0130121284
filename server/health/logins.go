package health

import (
	"fmt"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/format"
)

// RejectedLogins counts the last minute's rejected logins of one user. It is no Problem, because anybody who reaches a
// port can cause it.
type RejectedLogins struct {
	store.RejectedLogins
	Nodes []string // empty without a cluster
}

// RejectedLogins returns the entries of INFO logins.
func (i Info) RejectedLogins() (all []RejectedLogins) {
	for n, fields := range i.parseNumberedEntries("rejected_logins") {
		name := fmt.Sprint("rejected_logins", n)
		all = append(all, RejectedLogins{
			Kind: store.LoginKind(fields["kind"]), User: i[name+"_user"], Count: Info(fields).Number("count"),
			Nodes: strings.FieldsFunc(i[name+"_nodes"], func(r rune) bool { return r == ',' }),
		})
	}
	return all
}

// String is the count as one sentence.
func (r RejectedLogins) String() string {
	text := format.Count(r.Count, "login", "logins")
	switch r.Kind {
	case store.LoginOfUser:
		text += " of user " + r.User
	case store.LoginByToken:
		text = format.Count(r.Count, "HTTP or gRPC request", "HTTP or gRPC requests") + " with a wrong token"
	default:
		text += " with an unknown user name"
	}
	verb := " were"
	if r.Count == 1 {
		verb = " was"
	}
	text += verb + " rejected in the last minute"
	if len(r.Nodes) > 0 {
		text += ", on " + strings.Join(r.Nodes, ", ")
	}
	return text
}
