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

// failures collects the results of the parts of one request that were not ok.
type failures struct {
	worst   result
	any     bool
	applied bool // another part was
}

// ok records a result, and reports whether it is ok.
func (f *failures) ok(r result) bool {
	if r.ok() {
		f.applied = true
		return true
	}
	if !f.any || r.outcome > f.worst.outcome {
		f.worst, f.any = r, true
	}
	return false
}

// or returns the result of the whole command, which is reply if all parts were ok.
func (f *failures) or(reply []byte, cmd *command.Command) result {
	switch writes := cmd.Flags&command.Write != 0; {
	case !f.any:
		return result{reply: reply}
	case f.worst.outcome == store.Decided && writes && f.applied:
		return result{outcome: store.Unknown, why: store.CauseSomeKeys.Reason("not all shards have applied it: " + string(text(f.worst.reply)))}
	case f.worst.outcome == store.Decided:
	case !writes:
		f.worst.outcome = store.NotApplied
	case f.applied:
		f.worst.outcome = store.Unknown
	}
	return f.worst
}

func upTo(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// splitKeys runs MGET, or a command that counts its keys, such as DEL.
func (c *call) splitKeys(r *store.Request) result {
	cmd, keys := c.Table.All[r.Cmd], r.Args[1:]
	if check := new(command.Ctx); !check.Keys(keys) { // before any shard deletes
		return result{reply: check.W.B}
	}
	var failed failures
	var count int64
	values := make([][]byte, len(keys))
	c.spread(r, c.keys, upTo(len(keys)), flags{}, func(items []int) [][]byte {
		words := [][]byte{r.Args[0]}
		for _, i := range items {
			words = append(words, keys[i])
		}
		return words
	}, func(items []int, part result) {
		if !failed.ok(part) {
			return
		}
		count += number(part.reply)
		all := elements(part.reply)
		for k, i := range items {
			values[i] = element(all, k)
		}
	})
	w := resp.Writer{Proto: r.Proto}
	if cmd.Name == "mget" {
		array(&w, values)
	} else {
		w.Int(count)
	}
	return failed.or(w.B, cmd)
}

// everyShard runs a command on all keys. With own, only overrides are listed beyond this node's shard.
func (c *call) everyShard(r *store.Request, own bool) result {
	removed := func(s store.Shard) bool { return c.Shards().Find(s.ID) == nil }
	for {
		m := c.Shards()
		if got := c.onShardsOf(m, r, own); got.outcome != store.NotApplied || !slices.ContainsFunc(m.Shards, removed) {
			return got
		}
	}
}

func (c *call) onShardsOf(m *store.ShardMap, r *store.Request, own bool) result {
	cmd := c.Table.All[r.Cmd]
	switch {
	case own && cmd.Group == "keys":
		return c.runOn(m, r, m.Self)[0]
	case cmd.Name == "scan":
		return c.scan(m, r)
	case cmd.Name == "usagescan":
		return c.usageScan(m, r)
	case cmd.FullName() == "policy|grants":
		return c.countGrants(m, r)
	}
	var ids []int
	for _, s := range m.Shards {
		ids = append(ids, s.ID)
		if cmd.Flags&command.Write != 0 && s.Down != "" {
			return result{outcome: store.NotApplied, why: store.CauseSomeKeys.Reason("shard " + strconv.Itoa(s.ID) + " is down: " + s.Down)}
		}
	}
	var results []result
	if cmd.Flags&command.Write != 0 {
		if m.Unsettled.Len() > 0 {
			return errorResult(command.ErrMoving)
		}
		// The first shard knows first of a rebalance, during which keys would escape a flush.
		results = c.runOn(m, r, ids[0])
		if !results[0].ok() {
			return results[0]
		}
		ids = ids[1:]
	}
	var failed failures
	var replies, all [][]byte
	for _, part := range append(results, c.runOn(m, r, ids...)...) {
		if failed.ok(part) {
			replies, all = append(replies, part.reply), append(all, elements(part.reply)...)
		}
	}
	w := resp.Writer{Proto: r.Proto}
	switch cmd.FullName() {
	case "dbsize":
		var n int64
		for _, reply := range replies {
			n += number(reply)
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
			accepted = max(accepted, number(reply))
		}
		w.Int(accepted)
	case "keys", "gap|list":
		array(&w, all)
	case "override|list", "override|find":
		array(&w, sortedOverrides(cmd, r.Args, all))
	default:
		w.OK()
	}
	return failed.or(w.B, cmd)
}

// runOn runs the same request on shards.
func (c *call) runOn(m *store.ShardMap, r *store.Request, shards ...int) (results []result) {
	if len(shards) == 0 {
		return nil
	}
	for _, id := range shards {
		p := c.partFor(id)
		p.Requests = append(p.Requests, *r)
	}
	for _, p := range c.sendParts(m, flags{}) {
		results = append(results, p.result())
	}
	return results
}

// sortedOverrides puts the rows of all shards into the order of one, and obeys COUNT.
func sortedOverrides(cmd *command.Command, args, rows [][]byte) [][]byte {
	type keyed struct{ key, row []byte }
	all := make([]keyed, len(rows))
	for i, row := range rows {
		all[i] = keyed{text(element(elements(row), 1)), row}
	}
	slices.SortFunc(all, func(a, b keyed) int { return bytes.Compare(a.key, b.key) })
	if cmd.Name == "find" && len(args) == 5 {
		most, _ := command.ParseNumber(args[4], math.MaxInt64)
		all = all[:min(uint64(len(all)), most)]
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

// scan runs one step of SCAN on the shard of its cursor, or on the next one if that has been removed.
func (c *call) scan(m *store.ShardMap, r *store.Request) result {
	word := 1 + strings.Count(c.Table.All[r.Cmd].FullName(), "|") // OVERRIDE SCAN has its cursor one word later
	cursor, ok := command.ParseNumber(r.Args[word], math.MaxUint64)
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
	step.Args[word] = strconv.AppendUint(nil, cursor, 10)
	got := c.runOn(m, &step, m.Shards[at].ID)[0]
	if !got.ok() {
		return got
	}
	reply := elements(got.reply)
	next := number(element(reply, 0))
	if next != 0 {
		next |= int64(m.Shards[at].ID) << cursorBits
	} else if at+1 < len(m.Shards) {
		next = int64(m.Shards[at+1].ID) << cursorBits
	}
	w := resp.Writer{Proto: r.Proto}
	w.Array(2)
	w.BulkInt(next)
	return result{reply: append(w.B, element(reply, 1)...)}
}
