package dispatch

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// blockCache remembers blocks and bans from an upstream's replies, with their expiry, so that a sidecar still enforces
// them during an outage.
type blockCache struct {
	denials *share.Denials
	table   *command.Table
}

// cacheBlocks caches the blocks and bans in a batch's replies, and drops a cached entry when a reply shows that it
// has ended.
func (c blockCache) cacheBlocks(b *Batch, now func() int64) {
	var buf [4]check.Row
	replies := b.Out[b.start:]
	for i := 0; i < len(b.Requests) && len(replies) > 0; i++ {
		request := &b.Requests[i]
		cmd := checkCommandOf(c.table, request)
		if cmd == check.NoCommand {
			replies = replies[resp.ReplySize(replies):]
			continue
		}
		reader := resp.NewCursor(replies)
		rows, err := check.ReadRows(&reader, cmd, buf[:0])
		if err != nil {
			replies = replies[resp.ReplySize(replies):]
			continue
		}
		replies = reader.Rest()
		if !c.denials.Empty() || slices.ContainsFunc(rows, func(r check.Row) bool { return r.Reason.IsBlockOrBan() }) {
			c.cacheRows(now(), cmd, request, rows)
		}
	}
}

func (c blockCache) cacheRows(now int64, cmd check.Command, r *store.Request, rows []check.Row) {
	parsed := check.Parse(cmd, r.Args)
	defer parsed.Free()
	var buf [128]byte
	for i := range min(len(rows), len(parsed.Limits)) {
		l, row := &parsed.Limits[i], &rows[i]
		if passesBlocks := parsed.Mode == limit.Force || l.Handling == check.Refund; !passesBlocks {
			caller := share.Caller{DB: r.DB, Key: l.AppendStoredKey(buf[:0]), From: l.From(), UnlessBlocked: parsed.Blockable()}
			c.denials.Note(now, caller, string(row.Reason), row.Limit, row.WaitMs)
		}
	}
}

// mapAddressReasonToBlocked replaces ReasonAddress with ReasonBlocked, and reports whether any row changed.
func mapAddressReasonToBlocked(rows []check.Row) (changed bool) {
	for i := range rows {
		if rows[i].Reason == check.ReasonAddress {
			rows[i].Reason, changed = check.ReasonBlocked, true
		}
	}
	return changed
}
