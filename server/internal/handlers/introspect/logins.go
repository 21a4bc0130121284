package introspect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/acl"
)

// maxLoginsInInfo is how many users INFO logins lists.
const maxLoginsInInfo = 10

// writeLoginsInfo writes the last minute's rejected logins on all nodes that reply. An application logs in at its own
// node, which is seldom the one that an operator asks.
// An application's own user must not learn the names of the others.
func writeLoginsInfo(w *infoWriter, s *Server) {
	if w.restricted {
		return
	}
	nodes := []store.NodeCounts{{Logins: s.Users.Rejections.Recent()}}
	if s.Cluster != nil {
		nodes = s.AskNodes(context.Background(), store.Query{Logins: true})
	}
	sums, places := map[store.Login]store.RejectedLogins{}, map[store.Login][]string{}
	for _, n := range nodes {
		for _, r := range n.Logins {
			r.Count += sums[r.Login].Count
			sums[r.Login] = r
			places[r.Login] = append(places[r.Login], n.Node)
		}
	}
	all := slices.SortedFunc(maps.Values(sums), acl.CompareRejected)
	for i, r := range all[:min(len(all), maxLoginsInInfo)] {
		name := fmt.Sprint("rejected_logins", i)
		w.writeField(name, fmt.Sprintf("kind=%s,count=%d", r.Kind, r.Count))
		if r.User != "" { // a field of its own, because a name can contain commas
			w.writeField(name+"_user", r.User)
		}
		if len(nodes) > 1 {
			slices.Sort(places[r.Login])
			w.writeField(name+"_nodes", strings.Join(places[r.Login], ","))
		}
	}
}
