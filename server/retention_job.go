package server

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// reviewEvery is how far the calendar moves, in either direction, between two reviews of the histories.
const reviewEvery = time.Hour

// historyReview releases the histories of keys that have left, and stores the gaps of misdated usage: see
// engine.Histories. Like the backfill, it runs on every node, and a follower waits at the first key that the leader has
// yet to review.
type historyReview struct {
	state *engine.Keyspace
	store store.Store

	hour        int64 // in which the last round began, since 1970
	clockOffset int64 // the least offset to the wall clock since then, ns
	scanning    bool
	db          uint8
	cursor      uint64
}

// run begins a round if one is due, and continues it up to its end or an error.
func (r *historyReview) run(ctx context.Context) error {
	hour, clockOffset := r.state.Begin(0).CalendarNow()/int64(reviewEvery), r.state.Ahead()
	setBack := clockOffset-r.clockOffset >= int64(time.Second)
	if (hour != r.hour || setBack) && !r.scanning {
		r.hour, r.clockOffset, r.scanning = hour, clockOffset, true
	}
	r.clockOffset = min(r.clockOffset, clockOffset)
	for r.scanning && ctx.Err() == nil {
		tx := r.state.Begin(0)
		tx.Select(r.db)
		keys, next := engine.HistoriesOf(tx).ScanDue(r.cursor, backfillStep)
		tx.End()
		if len(keys) > 0 {
			err := updateDatabase(ctx, r.store, r.db, func(tx *engine.Tx) {
				histories := engine.HistoriesOf(tx)
				histories.StoreMisdated(keys)
				for _, key := range keys {
					histories.Review(key)
				}
			})
			if err != nil {
				return err
			}
		}
		r.cursor = next
		if next == 0 {
			r.db = (r.db + 1) % engine.Databases
			r.scanning = r.db != 0
		}
	}
	return nil
}
