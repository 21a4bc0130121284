package introspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/traits"
	"github.com/stint-dev/stint/server/resp"
)

// This file has TOP, STATS and REFUSALS. Each node of a cluster counts what it has decided, and only the
// leader decides. So all nodes are asked and their answers merged; otherwise a change of the leader would
// hide something. If a node does not answer, the reply names it, without changing its structure.

// statsCommands show what was requested of keys and policies.
func (s *Server) statsCommands() []command.Command {
	return []command.Command{
		{
			Name: "top", Group: "policies", Since: "0.1.0", Arity: -2, Flags: command.ReadOnly | command.Slow,
			Syntax:  "<DENIED | BUSY> [count]",
			Summary: "Shows the most denied or the hottest keys of the last minutes",
			Rows:    "key estimate bound",
			Traits:  traits.Set{Scope: traits.NoKeys},
			Conn:    s.runTop,
		},
		{
			Name: "stats", Group: "policies", Since: "0.1.0", Arity: -1, Flags: command.ReadOnly | command.Slow,
			Syntax:  "[policy]",
			Summary: "Shows how many requests each policy has allowed and denied since the server started",
			Traits:  traits.Set{Scope: traits.NoKeys},
			Conn:    s.runStats,
		},
		{
			Name: "refusals", Group: "policies", Since: "0.2.0", Arity: -2, Flags: command.ReadOnly | command.Slow,
			Syntax:  "<key [COUNT count] | FIND part>",
			Summary: "Shows a key's denials by minute, or finds recently denied keys that contain part",
			Reply:   "since minutes missing",
			Traits:  traits.Set{Access: traits.Read, Scope: traits.KeyUnlessFind},
			Conn:    s.runRefusals,
		},
	}
}

// Everywhere returns what every node of the cluster has counted for each policy that it has used. A node that does
// not answer within half a second has an Err. A server without a cluster is one node without a name.
func (s *Server) Everywhere(ctx context.Context) []store.NodeCounts {
	return s.AskNodes(ctx, store.Query{Policies: true, Used: true})
}

// queryAllNodes asks all nodes. It returns the answers, and a sentence about each node that has not answered.
func (s *Server) queryAllNodes(q store.Query) (all []store.NodeCounts, missing []any) {
	missing = []any{}
	for _, n := range s.AskNodes(context.Background(), q) {
		if n.Err != nil {
			missing = append(missing, fmt.Sprintf("(%s is missing: %v)", n.Node, n.Err))
		} else {
			all = append(all, n)
		}
	}
	return all, missing
}

// readableKeyFilter returns which keys the user of a connection may learn of.
func (s *Server) readableKeyFilter(c *command.Conn) func(key []byte) bool {
	user := s.Users.Current().Find(c.User)
	return func(key []byte) bool { return user != nil && user.MayRead(key) }
}

// Limits of the count of TOP.
const (
	defaultTopCount = 10
	maxTopCount     = 1000
)

func (s *Server) runTop(c *command.ConnCtx) {
	denied := command.EqualFold(c.Args[1], "DENIED")
	if !denied && !command.EqualFold(c.Args[1], "BUSY") {
		c.W.Error(command.ErrOption(c.Args[1], "DENIED or BUSY"))
		return
	}
	count := uint64(defaultTopCount)
	switch len(c.Args) {
	case 2:
	case 3:
		var ok bool
		if count, ok = command.ParseNumber(c.Args[2], maxTopCount); !ok || count == 0 {
			c.W.Error(command.ErrInvalid("count", c.Args[2], "a whole number from 1 to 1000"))
			return
		}
	default:
		c.W.Error(command.ErrArity(c.Cmd))
		return
	}
	// A key may be among the first few in total, but not on any single node.
	nodes, missing := s.queryAllNodes(store.Query{DB: c.Conn.DB, Top: maxTopCount, Denied: denied})
	canRead := s.readableKeyFilter(c.Conn)
	all := slices.DeleteFunc(mergeTopKeys(nodes), func(k engine.Heavy) bool { return !canRead(k.Key) })
	rows := []any{}
	for _, k := range all[:min(len(all), int(count))] {
		rows = append(rows, []any{string(k.Key), k.Estimate, k.Bound})
	}
	for _, node := range missing {
		rows = append(rows, []any{node, 0, 0})
	}
	c.W.Value(rows)
}

func mergeTopKeys(nodes []store.NodeCounts) []engine.Heavy {
	if len(nodes) == 1 {
		return nodes[0].Top
	}
	sums := map[string]engine.Heavy{}
	for _, n := range nodes {
		for _, k := range n.Top {
			sum := sums[string(k.Key)]
			sums[string(k.Key)] = engine.Heavy{Key: k.Key, Estimate: sum.Estimate + k.Estimate, Bound: sum.Bound + k.Bound}
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b engine.Heavy) int {
		return cmp.Or(cmp.Compare(b.Estimate, a.Estimate), slices.Compare(a.Key, b.Key))
	})
}

func (s *Server) runStats(c *command.ConnCtx) {
	if len(c.Args) > 2 {
		c.W.Error(command.ErrArity(c.Cmd))
		return
	}
	nodes, missing := s.queryAllNodes(store.Query{Policies: true})
	sums := map[string]engine.PolicyCounts{}
	for _, n := range nodes {
		for _, p := range n.Policies {
			sum := sums[p.Name]
			sum.Add(&p.PolicyCounts)
			sums[p.Name] = sum
		}
	}
	if len(c.Args) == 1 {
		all := resp.Map{}
		for _, name := range slices.Sorted(maps.Keys(sums)) {
			all = append(all, name, policyCountsReply(sums[name]))
		}
		for _, node := range missing {
			all = append(all, node, policyCountsReply(engine.PolicyCounts{}))
		}
		c.W.Value(all)
		return
	}
	sum, there := sums[string(c.Args[1])]
	if !there {
		c.W.Null()
		return
	}
	counts := policyCountsReply(sum)
	for _, node := range missing {
		counts = append(counts, node, 0)
	}
	c.W.Value(counts)
}

func policyCountsReply(n engine.PolicyCounts) resp.Map {
	all := resp.Map{
		"allowed", n.Allowed, "refused", n.Refused, "reduced", n.Reduced, "banned", n.Banned,
		"shadow", n.Shadowed, "units", n.Units, "near_limit", n.Near, "bans", n.Bans,
	}
	if max(n.Lent, n.Spent, n.Returned, n.Local, n.Lost) > 0 { // Borrows also counts clients that were told to use LIMIT
		all = append(all, "local", n.Local, "borrows", n.Borrows, "lost", n.Lost, "lent", n.Lent, "spent", n.Spent, "returned", n.Returned)
	}
	return all
}

// REFUSALS shows this many minutes or keys, unless COUNT asks for more minutes, up to a week.
const (
	defaultDenialRows = 100
	maxDenialRows     = 7 * 24 * 60
)

const second = int64(time.Second)

func (s *Server) runRefusals(c *command.ConnCtx) {
	what, text, q := "key", c.Args[1], store.Query{DB: c.Conn.DB, Refusals: defaultDenialRows}
	switch {
	case len(c.Args) == 2:
		q.Key = text
	case len(c.Args) == 3 && command.EqualFold(text, "FIND"):
		what, text = "part", c.Args[2]
		q.Part = text
	case len(c.Args) == 4 && command.EqualFold(c.Args[2], "COUNT"):
		q.Key = text
		count, ok := command.ParseNumber(c.Args[3], maxDenialRows)
		if !ok || count == 0 {
			c.W.Error(command.ErrInvalid("count", c.Args[3], "a whole number from 1 to "+strconv.Itoa(maxDenialRows)))
			return
		}
		q.Refusals = int(count)
	default:
		c.W.Error(command.ErrArity(c.Cmd))
		return
	}
	if len(text) == 0 || len(text) > engine.MaxKey {
		c.W.Error(command.ErrInvalid(what, text, "1 to 4096 bytes"))
		return
	}
	nodes, missing := s.queryAllNodes(q)
	since, rows := int64(0), []any{}
	for _, n := range nodes {
		since = max(since, n.Since)
	}
	for _, r := range mergeDenialHistories(nodes) {
		if len(rows) == q.Refusals-1 {
			since = max(since, r.Minute) // this is the last row
		}
		rows = append(rows, denialsReply(r))
	}
	canRead := s.readableKeyFilter(c.Conn)
	for _, r := range mergeDeniedKeys(nodes) {
		if !canRead(r.Key) {
			continue
		}
		if len(rows) == q.Refusals-1 {
			since = max(since, r.Minute+60*second) // other keys of this minute may follow
		}
		rows = append(rows, append(resp.Map{"key", string(r.Key)}, denialsReply(r.Refusals)...))
	}
	c.W.Value([]any{(since + second - 1) / second, rows[:min(len(rows), q.Refusals)], missing})
}

func denialsReply(r engine.Refusals) resp.Map {
	return resp.Map{"minute", r.Minute / second, "refused", r.Refused, "reason", r.Reason.String(), "wait_ms", r.WaitMs}
}

// mergeDeniedKeys returns each key once, with its last minute.
func mergeDeniedKeys(nodes []store.NodeCounts) (all []engine.Refused) {
	last := map[string]engine.Refused{}
	for _, n := range nodes {
		for _, r := range n.Found {
			seen := last[string(r.Key)]
			if r.Minute == seen.Minute {
				r.Refusals = mergeDenialMinute(r.Refusals, seen.Refusals)
			}
			if r.Minute >= seen.Minute {
				last[string(r.Key)] = r
			}
		}
	}
	all = slices.Collect(maps.Values(last))
	engine.SortRefused(all)
	return all
}

// mergeDenialHistories adds up the minutes of all nodes, the latest first.
func mergeDenialHistories(nodes []store.NodeCounts) (all []engine.Refusals) {
	for _, n := range nodes {
		all = append(all, n.Refusals...)
	}
	slices.SortStableFunc(all, func(a, b engine.Refusals) int { return cmp.Compare(b.Minute, a.Minute) })
	merged := all[:0]
	for _, r := range all {
		if last := len(merged) - 1; last >= 0 && merged[last].Minute == r.Minute {
			// The leader has changed in this minute.
			merged[last] = mergeDenialMinute(merged[last], r)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// mergeDenialMinute adds up what two nodes have of one minute. As on a single node, real denials prevail over shadow mode.
func mergeDenialMinute(a, b engine.Refusals) engine.Refusals {
	aShadow, bShadow := a.Reason == engine.ReasonShadow, b.Reason == engine.ReasonShadow
	switch {
	case aShadow == bShadow:
		a.Refused += b.Refused
	case aShadow:
		return b
	}
	return a
}
