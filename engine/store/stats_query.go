package store

import (
	"slices"

	"github.com/stint-dev/stint/engine"
)

// Query asks what nodes have counted since they started. Empty fields ask for nothing. Nodes send it to each
// other as JSON, and NodeCounts back. If a field is renamed, older nodes do not know it.
type Query struct {
	Policies bool // NodeCounts.Policies and Unnamed

	// The rest is about one database.
	DB       uint8
	Top      int  // so many keys that are asked for most
	Denied   bool // in Top, those that are refused most instead
	Refusals int  // so many of the latest minutes in which Key was refused, or keys that were and contain Part
	Key      []byte
	Part     []byte

	Used bool `json:",omitempty"` // of Policies, only those that have counted something; older nodes send all
}

// NodeCounts is what one node has counted, or why it has not answered.
type NodeCounts struct {
	Node string // the name its operator gave it; empty for a server without a cluster
	Err  error  `json:"-"` // why nothing else is known of the node, as "it cannot be reached"

	Policies []engine.PolicyStats
	Unnamed  [2]int64 // decisions under no policy that allowed, and that refused
	Top      []engine.Heavy
	Refusals []engine.Refusals // of Query.Key
	Found    []engine.Refused  // by Query.Part
	Since    int64             // no refusal after this time is missing in these, unix ns
}

// Answer answers the query from what this process has counted. now is the time of decisions, unix ns.
func (q *Query) Answer(ks *engine.Keyspace, now int64) (c NodeCounts) {
	tx := ks.Begin(now)
	defer tx.End()
	if q.DB < engine.Databases {
		tx.Select(q.DB)
	}
	if q.Policies {
		c.Policies, c.Unnamed = tx.PolicyStats(), ks.Stats(-1).Unnamed
	}
	if q.Used {
		c.Policies = slices.Clone(slices.DeleteFunc(c.Policies, func(p engine.PolicyStats) bool { return p.PolicyCounts == engine.PolicyCounts{} }))
	}
	if q.Top > 0 {
		c.Top = tx.Top(q.Denied, q.Top)
	}
	switch {
	case q.Refusals <= 0:
	case len(q.Part) > 0:
		c.Found, c.Since = tx.FindRefused(q.Part, q.Refusals)
	default:
		c.Refusals, c.Since = tx.Refusals(q.Key, q.Refusals)
	}
	return c
}
