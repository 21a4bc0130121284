package redisapi

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
)

const (
	backfillEvery   = time.Second
	backfillStep    = 200              // keys per store update; the leader decides no requests during an update
	backfillTimeout = 10 * time.Second // timeout for one store update
)

// backfillJob updates the usage history of idle keys after HISTORY was set or raised, or a calendar edit was rolled
// back: see engine.Tx.Backfill.
//
// Every node scans its own copy of the keys, at startup and after such an edit. A follower's scan waits at the
// first key that the leader has not updated yet. The next leader therefore finishes the work, and no progress has
// to be stored.
type backfillJob struct {
	state  *engine.Keyspace
	update keyUpdater

	edited <-chan struct{} // closed when the policies may have changed since b.known was built
	known  map[historySettings]bool
	owners *store.SlotOwners

	// The position of the scan. It wraps around instead of restarting, so that repeated policy edits cannot starve
	// the last keys.
	db            uint8
	cursor        uint64
	databasesLeft int // how many more times the scan must reach the end of a database
}

// historySettings holds the settings of a policy that affect the usage history of its keys.
type historySettings struct {
	name          string
	epoch, period int64
	edited        int64
	history       uint16
}

// backfillHistories is the goroutine that runs backfillJob and historyReview.
func (s *Server) backfillHistories() {
	ctx, cancel := context.WithCancel(context.Background())
	s.running.Go(func() { <-s.stop; cancel() })
	b := backfillJob{state: s.cfg.Keyspace, update: s.ownKeys()}
	review := historyReview{state: b.state, update: b.update}
	for warned := false; ; {
		b.scheduleScan(s.info.Shards())
		pause := grid.Until(time.Now(), backfillEvery)
		if b.databasesLeft > 0 {
			pause = backfillEvery // the whole wait lets requests that still use the old policy finish
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		err := b.run(ctx)
		if err == nil {
			err = review.run(ctx)
		}
		failed := err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrNotLeader)
		if failed && !warned {
			s.cfg.Log.Warn("cannot update the usage history of idle keys; retrying every second", "error", err)
		}
		warned = failed
	}
}

// scheduleScan schedules a scan of all keys if a policy has new history settings. shards may be nil.
func (b *backfillJob) scheduleScan(shards *store.ShardMap) {
	if shards != nil && !shards.Rebalancing && shards.SlotOwners != b.owners {
		if b.owners == nil || *b.owners != *shards.SlotOwners {
			b.known = nil // scan again: keys may have moved here before their old shard backfilled them
		}
		b.owners = shards.SlotOwners
	}
	select {
	case <-b.edited:
	default:
		if b.known != nil {
			return
		}
	}
	old := b.known
	b.edited, b.known = b.state.PoliciesChanged(), map[historySettings]bool{}
	tx := b.state.Begin(0)
	for _, p := range tx.Policies() {
		if !mayNeedBackfill(tx, p) {
			continue
		}
		edited, _ := p.LastCalendarEdit()
		h := historySettings{p.Name, p.HistoryEpoch(), limit.PeriodOf(p.Limit), edited, p.History}
		b.known[h] = true
		if !old[h] {
			b.databasesLeft = engine.Databases + int(min(b.cursor, 1))
		}
	}
}

// run continues the scheduled scan until it completes or fails.
func (b *backfillJob) run(ctx context.Context) error {
	for b.databasesLeft > 0 && ctx.Err() == nil {
		var keys [][]byte
		tx := b.state.Begin(0)
		tx.Select(b.db)
		next := tx.ScanUsage(nil, b.cursor, backfillStep, func(key []byte) {
			if p := policyToBackfill(tx, key); p != nil && tx.NeedsBackfill(p, key) {
				keys = append(keys, bytes.Clone(key))
			}
		})
		tx.End()
		for chunk := range slices.Chunk(keys, backfillStep) {
			err := updateKeys(ctx, b.update, b.db, chunk, backfillKey)
			if err != nil {
				return err
			}
		}
		b.cursor = next
		if next == 0 {
			b.db, b.databasesLeft = (b.db+1)%engine.Databases, b.databasesLeft-1
		}
	}
	return nil
}

func backfillKey(tx *engine.Tx, key []byte) {
	if p := policyToBackfill(tx, key); p != nil {
		tx.Backfill(p, key)
	}
}

// updateKeys calls change for each of the keys in database db, in a single store update.
func updateKeys(ctx context.Context, update keyUpdater, db uint8, keys [][]byte, change func(tx *engine.Tx, key []byte)) error {
	return updateDatabase(ctx, update, db, func(tx *engine.Tx) {
		for _, key := range keys {
			change(tx, key)
		}
	})
}

// updateDatabase calls change with database db selected, in a single store update.
func updateDatabase(ctx context.Context, update keyUpdater, db uint8, change func(tx *engine.Tx)) error {
	ctx, cancel := context.WithTimeout(ctx, backfillTimeout)
	defer cancel()
	return update(ctx, func(tx *engine.Tx) {
		tx.Select(db)
		defer tx.Select(0)
		change(tx)
	})
}

// policyToBackfill returns the policy that a stored key belongs to, or nil if there is none or the policy needs no
// backfill.
func policyToBackfill(tx *engine.Tx, key []byte) *engine.Policy {
	name, _, named := bytes.Cut(key, []byte(":"))
	if p := tx.Policy(name); named && p != nil && mayNeedBackfill(tx, p) {
		return p
	}
	return nil
}

func mayNeedBackfill(tx *engine.Tx, p *engine.Policy) bool {
	_, isUndo := p.LastCalendarEdit()
	return isUndo || p.Records(tx.CalendarNow())
}
