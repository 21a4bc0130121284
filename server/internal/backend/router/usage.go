package router

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/command/billing"
)

// runUsageScanStep runs one USAGESCAN step on the cursor's shard. The scan ends only when a shard finds that every
// slot has been read, so a stale shard map on this node cannot cause missed keys.
func (c *batchRunner) runUsageScanStep(m *store.ShardMap, r *store.Request) result {
	cursor, ok := billing.ParseCursor(r.Args[2])
	if !ok {
		return errorResult(command.ErrCursor)
	}
	at := slices.IndexFunc(m.Shards, func(s store.Shard) bool { return s.ID >= int(cursor.Shard) })
	if at < 0 {
		return errorResult(billing.ErrMoved.Error())
	}
	got := c.runOnShards(m, r, m.Shards[at].ID)[0]
	if !got.ok() {
		return got
	}
	replied := replyText(elementAt(replyElements(got.reply), 0))
	cursor, _ = billing.ParseCursor(replied)
	if cursor == (billing.Cursor{}) {
		return got
	}
	cursor.Shard = uint16(m.Shards[at].ID)
	if cursor.Position == 0 {
		cursor.Shard++
	}
	return result{reply: bytes.Replace(got.reply, replied, []byte(cursor.String()), 1)} // cursors have a fixed length, so the RESP framing stays valid
}
