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
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// This file implements TOP, STATS and REFUSALS. Each cluster node counts only the decisions that it made as leader.
// These commands therefore query all nodes and merge the results, so that a leader change hides no counts. The
// reply names any node that did not respond, but keeps its usual structure.

// statsCommands defines TOP, STATS and REFUSALS.
func (s *Server) statsCommands() []command.Command {
	return []command.Command{
		{
			Name: "top", Group: "policies", Since: "0.1.0", Arity: -2, Flags: command.ReadOnly | command.Slow,
			Syntax:  "<DENIED | BUSY> [count]",
			Summary: "Shows the most denied or the hottest keys of the last minutes",
			Rows:    "key estimate bound",
			Traits:  command.Traits{Scope: command.NoKeys},
			Conn:    s.runTop,
		},
		{
			Name: "stats", Group: "policies", Since: "0.1.0", Arity: -1, Flags: command.ReadOnly | command.Slow,
			Syntax:  "[policy]",
			Summary: "Shows how many requests each policy has allowed and denied since the server started",
			Traits:  command.Traits{Scope: command.NoKeys},
			Conn:    s.runStats,
		},
		{
			Name: "refusals", Group: "policies", Since: "0.2.0", Arity: -2, Flags: command.ReadOnly | command.Slow,
			Syntax:  "<key [COUNT count] | FIND part>",
			Summary: "Shows a key's denials by minute, or finds recently denied keys that contain part",
			Reply:   "since minutes missing",
			Traits:  command.Traits{Access: command.AccessRead, Scope: command.KeyUnlessFind},
			Conn:    s.runRefusals,
		},
	}
}

// Everywhere returns each cluster node's counts for the policies that the node has used. A node that does not reply
// within half a second has Err set. A standalone server returns one unnamed node.
func (s *Server) Everywhere(ctx context.Context) []store.NodeCounts {
	return s.AskNodes(ctx, store.Query{Policies: true, Used: true})
}

// queryAllNodes returns the nodes' replies to q, and a message for each node that did not reply.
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

// readableKeyFilter returns a predicate that reports whether the connection's user may read a key.
func (s *Server) readableKeyFilter(c *command.Conn) func(key []byte) bool {
	user := s.Users.Current().Find(c.User)
	return func(key []byte) bool { return user != nil && user.MayRead(key) }
}

// The default and maximum of TOP's count argument.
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
	// Request the maximum from each node, because a key can rank high overall without ranking high on any single
	// node.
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
	sum, found := sums[string(c.Args[1])]
	if !found {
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
	if max(n.Lent, n.Spent, n.Returned, n.Local, n.Lost) > 0 { // ignore n.Borrows, which also counts clients that were told to use LIMIT instead
		all = append(all, "local", n.Local, "borrows", n.Borrows, "lost", n.Lost, "lent", n.Lent, "spent", n.Spent, "returned", n.Returned)
	}
	return all
}

// The default and maximum number of rows in a REFUSALS reply. A row is a minute or a key, and the maximum covers a
// week of minutes.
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
		q.Part = append([]byte{}, text...) // not nil, even if it is empty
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
	isEmptyKey := len(text) == 0 && q.Part == nil
	if isEmptyKey || len(text) > engine.MaxKey {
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
			since = max(since, r.Minute) // the reply is truncated after this row
		}
		rows = append(rows, denialsReply(r))
	}
	canRead := s.readableKeyFilter(c.Conn)
	for _, r := range mergeDeniedKeys(nodes) {
		if !canRead(r.Key) {
			continue
		}
		if len(rows) == q.Refusals-1 {
			since = max(since, r.Minute+60*second) // truncation may drop other keys of this minute
		}
		rows = append(rows, append(resp.Map{"key", string(r.Key)}, denialsReply(r.Refusals)...))
	}
	c.W.Value([]any{(since + second - 1) / second, rows[:min(len(rows), q.Refusals)], missing})
}

func denialsReply(r engine.Refusals) resp.Map {
	return resp.Map{"minute", r.Minute / second, "refused", r.Refused, "reason", r.Reason.String(), "wait_ms", r.WaitMs, "cost", r.Cost}
}

// mergeDeniedKeys merges the nodes' results of REFUSALS FIND. Each key appears once, with the minute of its latest
// denial.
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

// mergeDenialHistories sums the per-minute denials of all nodes, latest minute first.
func mergeDenialHistories(nodes []store.NodeCounts) (all []engine.Refusals) {
	for _, n := range nodes {
		all = append(all, n.Refusals...)
	}
	slices.SortStableFunc(all, func(a, b engine.Refusals) int { return cmp.Compare(b.Minute, a.Minute) })
	merged := all[:0]
	for _, r := range all {
		if last := len(merged) - 1; last >= 0 && merged[last].Minute == r.Minute {
			// Two nodes denied the key in the same minute, as after a leader change.
			merged[last] = mergeDenialMinute(merged[last], r)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// mergeDenialMinute combines two nodes' denials for the same minute. As on a single node, enforced denials replace
// those in shadow mode.
func mergeDenialMinute(a, b engine.Refusals) engine.Refusals {
	aShadow, bShadow := a.Reason == engine.ReasonShadow, b.Reason == engine.ReasonShadow
	switch {
	case aShadow == bShadow:
		a.Refused += b.Refused
		a.Cost = cmp.Or(a.Cost, b.Cost)
	case aShadow:
		return b
	}
	return a
}
