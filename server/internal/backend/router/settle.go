package router

import (
	"slices"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// runCrossShardSettle runs a SETTLE whose args are valid. The entries are independent, so all shards settle in
// parallel.
func (c *batchRunner) runCrossShardSettle(r *store.Request) result {
	cmd := c.Table.All[r.Cmd]
	end := len(r.Args) - (len(r.Args)-1)%cmd.Step
	entries, options := slices.Collect(slices.Chunk(r.Args[1:end], cmd.Step)), r.Args[end:]
	slots, known := make([]uint16, len(entries)), make([][]byte, len(entries))
	for i, entry := range entries {
		slots[i] = slot.Of(entry[0])
	}
	var failed partResults
	c.scatterGather(r, slots, indexesUpTo(len(entries)), sendOptions{}, func(items []int) [][]byte {
		args := [][]byte{r.Args[0]}
		for _, i := range items {
			args = append(args, entries[i]...)
		}
		return append(args, options...)
	}, func(items []int, part result) {
		if !failed.record(part) {
			failed.applied = failed.applied || part.outcome == store.Decided // despite an error reply, the shard settled its other entries
			return
		}
		replies := [][]byte{part.reply}
		if len(items) > 1 {
			replies = replyElements(part.reply)
		}
		for k, i := range items {
			known[i] = elementAt(replies, k)
		}
	})
	if failed.anyFailed && failed.worst.outcome == store.Decided {
		return failed.worst // return the error reply, as a single shard would
	}
	w := resp.Writer{Proto: r.Proto}
	if len(known) == 1 {
		w.B = known[0]
	} else {
		writeArray(&w, known)
	}
	return failed.combinedResult(w.B, cmd)
}
