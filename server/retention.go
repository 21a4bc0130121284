package server

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// reviewEvery is how far the calendar moves, in either direction, between two reviews of the histories.
const reviewEvery = time.Hour

// historyReview releases the histories of keys that have left: see engine.Histories.Review. Like the backfill, it runs
// on every node, and a follower waits at the first key that the leader has yet to release.
type historyReview struct {
	state *engine.Keyspace
	to    store.Store

	hour    int64 // in which the last round began, since 1970
	walking bool
	db      uint8
	cursor  uint64
}

// run begins a round if one is due, and continues it up to its end or an error.
func (r *historyReview) run(ctx context.Context) error {
	if hour := r.state.Begin(0).CalendarNow() / int64(reviewEvery); hour != r.hour && !r.walking {
		r.hour, r.walking = hour, true
	}
	for r.walking && ctx.Err() == nil {
		tx := r.state.Begin(0)
		tx.Select(r.db)
		keys, next := engine.HistoriesOf(tx).ScanDue(r.cursor, backfillStep)
		tx.End()
		if len(keys) > 0 {
			err := updateKeys(ctx, r.to, r.db, keys, func(tx *engine.Tx, key []byte) { engine.HistoriesOf(tx).Review(key) })
			if err != nil {
				return err
			}
		}
		r.cursor = next
		if next == 0 {
			r.db = (r.db + 1) % engine.Databases
			r.walking = r.db != 0
		}
	}
	return nil
}
