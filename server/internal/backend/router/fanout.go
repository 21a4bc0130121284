package router

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// This file fans out multi-key commands that need not be atomic, and commands that cover the whole keyspace.

// partResults accumulates the per-shard results of one request, keeping the worst failure.
type partResults struct {
	worst     result
	anyFailed bool
	applied   bool // at least one shard applied its part
}

// record adds one shard's result, and reports whether that result is a success.
func (f *partResults) record(r result) bool {
	if r.ok() {
		f.applied = true
		return true
	}
	if !f.anyFailed || r.outcome > f.worst.outcome {
		f.worst, f.anyFailed = r, true
	}
	return false
}

// combinedResult returns the result of the whole command: the given reply if every shard succeeded, and a failure
// otherwise.
func (f *partResults) combinedResult(reply []byte, cmd *command.Command) result {
	switch writes := cmd.Flags&command.Write != 0; {
	case !f.anyFailed:
		return result{reply: reply}
	case f.worst.outcome == store.Decided && writes && f.applied:
		return result{outcome: store.Unknown, reason: store.CauseSomeKeys.Reason("not all shards have applied the command: " + string(replyText(f.worst.reply)))}
	case f.worst.outcome == store.Decided:
	case !writes:
		f.worst.outcome = store.NotApplied
	case f.applied:
		f.worst.outcome = store.Unknown
	}
	return f.worst
}

func indexesUpTo(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// runMultiKeyCommand splits the keys of a command among their shards and merges the replies. It handles MGET, and
// commands such as DEL that reply with a count.
func (c *batchRunner) runMultiKeyCommand(r *store.Request) result {
	cmd, keys := c.Table.All[r.Cmd], r.Args[1:]
	if check := new(command.Ctx); !check.Keys(keys) { // validate all keys before any shard deletes one
		return result{reply: check.W.B}
	}
	var failed partResults
	var count int64
	values := make([][]byte, len(keys))
	c.scatterGather(r, c.keys, indexesUpTo(len(keys)), sendOptions{}, func(items []int) [][]byte {
		args := [][]byte{r.Args[0]}
		for _, i := range items {
			args = append(args, keys[i])
		}
		return args
	}, func(items []int, part result) {
		if !failed.record(part) {
			return
		}
		count += replyInt(part.reply)
		all := replyElements(part.reply)
		for k, i := range items {
			values[i] = elementAt(all, k)
		}
	})
	w := resp.Writer{Proto: r.Proto}
	if cmd.Name == "mget" {
		writeArray(&w, values)
	} else {
		w.Int(count)
	}
	return failed.combinedResult(w.B, cmd)
}

// runOnAllShards runs a command that covers the whole keyspace. With ownShardOnly, commands of the "keys" group run
// only on this node's shard, while others, such as OVERRIDE LIST, still cover all shards.
func (c *batchRunner) runOnAllShards(r *store.Request, ownShardOnly bool) result {
	removed := func(s store.Shard) bool { return c.Shards().Find(s.ID) == nil }
	for {
		m := c.Shards()
		if got := c.fanOutAndMerge(m, r, ownShardOnly); got.outcome != store.NotApplied || !slices.ContainsFunc(m.Shards, removed) {
			return got
		}
	}
}

func (c *batchRunner) fanOutAndMerge(m *store.ShardMap, r *store.Request, ownShardOnly bool) result {
	cmd := c.Table.All[r.Cmd]
	switch {
	case ownShardOnly && cmd.Group == "keys":
		return c.runOnShards(m, r, m.Self)[0]
	case cmd.Name == "scan":
		return c.runScanStep(m, r)
	case cmd.Name == "usagescan":
		return c.runUsageScanStep(m, r)
	case cmd.FullName() == "policy|grants":
		return c.countGrants(m, r)
	}
	var ids []int
	for _, s := range m.Shards {
		ids = append(ids, s.ID)
		if cmd.Flags&command.Write != 0 && s.Down != "" {
			return result{outcome: store.NotApplied, reason: store.CauseSomeKeys.Reason("shard " + strconv.Itoa(s.ID) + " is down: " + s.Down)}
		}
	}
	var results []result
	if cmd.Flags&command.Write != 0 {
		if m.Unsettled.Len() > 0 {
			return errorResult(command.ErrMoving)
		}
		// Run on the first shard before the others, because it learns of a rebalance first. A flush must not run
		// during a rebalance, or it would miss the keys that are moving.
		results = c.runOnShards(m, r, ids[0])
		if !results[0].ok() {
			return results[0]
		}
		ids = ids[1:]
	}
	var failed partResults
	var replies, all [][]byte
	for _, part := range append(results, c.runOnShards(m, r, ids...)...) {
		if failed.record(part) {
			replies, all = append(replies, part.reply), append(all, replyElements(part.reply)...)
		}
	}
	w := resp.Writer{Proto: r.Proto}
	switch cmd.FullName() {
	case "dbsize":
		var n int64
		for _, reply := range replies {
			n += replyInt(reply)
		}
		w.Int(n)
	case "randomkey":
		w.Null()
		if found := slices.DeleteFunc(replies, func(reply []byte) bool { return bytes.Equal(reply, w.B) }); len(found) > 0 {
			w.B = found[rand.IntN(len(found))]
		}
	case "gap|accept":
		var accepted int64
		for _, reply := range replies {
			accepted = max(accepted, replyInt(reply))
		}
		w.Int(accepted)
		if accepted > 0 && !failed.anyFailed { // the gap before the state began is a part of the catalog
			return c.propagateCatalogChanges([]result{{reply: w.B}})[0]
		}
	case "keys", "gap|list":
		writeArray(&w, all)
	case "override|list", "override|find":
		writeArray(&w, sortedOverrides(cmd, r.Args, all))
	default:
		w.OK()
	}
	return failed.combinedResult(w.B, cmd)
}

// runOnShards runs the same request on each of the given shards, in parallel.
func (c *batchRunner) runOnShards(m *store.ShardMap, r *store.Request, shards ...int) (results []result) {
	if len(shards) == 0 {
		return nil
	}
	for _, id := range shards {
		p := c.batchForShard(id)
		p.Requests = append(p.Requests, *r)
	}
	for _, p := range c.sendShardBatches(m, sendOptions{}) {
		results = append(results, p.result())
	}
	return results
}

// sortedOverrides sorts the override rows from all shards by key, as a single shard would, and applies COUNT.
func sortedOverrides(cmd *command.Command, args, rows [][]byte) [][]byte {
	type keyed struct{ key, row []byte }
	all := make([]keyed, len(rows))
	for i, row := range rows {
		all[i] = keyed{replyText(elementAt(replyElements(row), 1)), row}
	}
	slices.SortFunc(all, func(a, b keyed) int { return bytes.Compare(a.key, b.key) })
	if cmd.Name == "find" && len(args) == 5 {
		maxCount, _ := command.ParseNumber(args[4], math.MaxInt64)
		all = all[:min(uint64(len(all)), maxCount)]
	}
	rows = rows[:0]
	for _, k := range all {
		rows = append(rows, k.row)
	}
	return rows
}

// cursorBits is the width of a single shard's SCAN cursor, given engine.DefaultShards stripes. The shard ID goes
// directly above these bits, so that cursors stay exact in clients that store them as floating-point numbers.
const cursorBits = 46

// runScanStep runs one SCAN step on the cursor's shard, or on the next shard if the cursor's shard has been
// removed.
func (c *batchRunner) runScanStep(m *store.ShardMap, r *store.Request) result {
	cursorIndex := 1 + strings.Count(c.Table.All[r.Cmd].FullName(), "|") // in OVERRIDE SCAN, the cursor follows the subcommand
	cursor, ok := command.ParseNumber(r.Args[cursorIndex], math.MaxUint64)
	if !ok {
		return errorResult(command.ErrCursor)
	}
	id := int(cursor >> cursorBits)
	at := slices.IndexFunc(m.Shards, func(s store.Shard) bool { return s.ID >= id })
	if at < 0 {
		return result{reply: []byte("*2\r\n$1\r\n0\r\n*0\r\n")}
	}
	cursor &= 1<<cursorBits - 1
	if id != 0 && m.Shards[at].ID != id {
		cursor = 0
	}
	step := *r
	step.Args = slices.Clone(r.Args)
	step.Args[cursorIndex] = strconv.AppendUint(nil, cursor, 10)
	got := c.runOnShards(m, &step, m.Shards[at].ID)[0]
	if !got.ok() {
		return got
	}
	reply := replyElements(got.reply)
	next, _ := strconv.ParseInt(string(replyText(elementAt(reply, 0))), 10, 64)
	if next != 0 {
		next |= int64(m.Shards[at].ID) << cursorBits
	} else if at+1 < len(m.Shards) {
		next = int64(m.Shards[at+1].ID) << cursorBits
	}
	w := resp.Writer{Proto: r.Proto}
	w.Array(2)
	w.BulkInt(next)
	return result{reply: append(w.B, elementAt(reply, 1)...)}
}
