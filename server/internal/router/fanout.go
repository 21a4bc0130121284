package router

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/resp"
)

// This file has the commands on several keys that need not be atomic, and those on all keys.

// partResults collects the results of the parts of one request that were not ok.
type partResults struct {
	worst     result
	anyFailed bool
	applied   bool // another part was
}

// record records a result, and reports whether it is ok.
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

// combinedResult returns the result of the whole command, which is reply if all parts were ok.
func (f *partResults) combinedResult(reply []byte, cmd *command.Command) result {
	switch writes := cmd.Flags&command.Write != 0; {
	case !f.anyFailed:
		return result{reply: reply}
	case f.worst.outcome == store.Decided && writes && f.applied:
		return result{outcome: store.Unknown, reason: store.CauseSomeKeys.Reason("not all shards have applied it: " + string(replyText(f.worst.reply)))}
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

// runMultiKeyCommand runs MGET, or a command that counts its keys, such as DEL.
func (c *batchRunner) runMultiKeyCommand(r *store.Request) result {
	cmd, keys := c.Table.All[r.Cmd], r.Args[1:]
	if check := new(command.Ctx); !check.Keys(keys) { // before any shard deletes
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

// runOnAllShards runs a command on all keys. With own, only overrides are listed beyond this node's shard.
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
		// The first shard knows first of a rebalance, during which keys would escape a flush.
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
	case "keys", "gap|list":
		writeArray(&w, all)
	case "override|list", "override|find":
		writeArray(&w, sortedOverrides(cmd, r.Args, all))
	default:
		w.OK()
	}
	return failed.combinedResult(w.B, cmd)
}

// runOnShards runs the same request on shards.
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

// sortedOverrides puts the rows of all shards into the order of one, and obeys COUNT.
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

// cursorBits are those of one shard's cursor, with engine.DefaultShards. The ID of the shard is above them, which
// keeps cursors exact in clients that hold them as floating point numbers.
const cursorBits = 46

// runScanStep runs one step of SCAN on the shard of its cursor, or on the next one if that has been removed.
func (c *batchRunner) runScanStep(m *store.ShardMap, r *store.Request) result {
	cursorIndex := 1 + strings.Count(c.Table.All[r.Cmd].FullName(), "|") // OVERRIDE SCAN has its cursor one word later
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
	next := replyInt(elementAt(reply, 0))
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
