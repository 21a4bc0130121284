package redisapi

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine"
)

// reviewEvery is the interval between reviews of the usage histories, in calendar time. Setting the clock back also
// starts a review.
const reviewEvery = time.Hour

// historyReview releases usage histories whose retention has ended. It also records a gap for usage that was
// counted in a future period because the wall clock was ahead. See engine.Histories. Like backfillJob, it runs on
// every node, and a follower waits at the first key that the leader has not reviewed yet.
type historyReview struct {
	state  *engine.Keyspace
	update keyUpdater

	hour        int64 // when the last scan began, in hours since 1970
	clockOffset int64 // smallest value of Keyspace.Ahead since the last scan began, in ns; a rise means the wall clock was set back
	scanning    bool
	db          uint8
	cursor      uint64
}

// run starts a scan if one is due, and continues the scan until it completes or fails.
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
			err := updateDatabase(ctx, r.update, r.db, func(tx *engine.Tx) {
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
