package server

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/limitview"
)

const (
	backfillEvery   = time.Second
	backfillStep    = 200              // keys of one update, during which the leader decides nothing else
	backfillTimeout = 10 * time.Second // of one update
)

// backfillJob brings idle keys up to date after HISTORY was set or raised, or a calendar was rolled back: see engine.Tx.Backfill.
//
// Every node walks over its own copy of the keys, at its start too. A follower cannot pass a key that the leader has yet
// to update, so whichever node leads next finishes the work, and no progress has to be stored.
type backfillJob struct {
	state *engine.Keyspace
	store store.Store

	edited <-chan struct{} // closed when the policies may differ from known
	known  map[historySettings]bool
	owners *store.SlotOwners

	// The walk goes round, so that a series of edits cannot keep it from the last keys.
	db            uint8
	cursor        uint64
	databasesLeft int // how many ends of databases it has yet to pass
}

// historySettings is what the histories of a policy's keys depend on.
type historySettings struct {
	name          string
	epoch, period int64
	edited        int64
	history       uint16
}

// backfillHistories is the goroutine of the backfill, and of the review.
func (s *Server) backfillHistories() {
	ctx, cancel := context.WithCancel(context.Background())
	s.running.Go(func() { <-s.stop; cancel() })
	b := backfillJob{state: s.cfg.Keyspace, store: s.info.Asker.Store}
	review := historyReview{state: b.state, store: b.store}
	for warned := false; ; {
		b.scheduleScan(s.info.Shards())
		select { // meanwhile, requests that have read the former policy finish
		case <-ctx.Done():
			return
		case <-time.After(backfillEvery):
		}
		err := b.run(ctx)
		if err == nil {
			err = review.run(ctx)
		}
		failed := err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrNotLeader)
		if failed && !warned {
			s.cfg.Log.Warn("the usage of idle keys is not all in their history yet; trying again every second", "error", err)
		}
		warned = failed
	}
}

// scheduleScan begins a round if a history is new. shards may be nil.
func (b *backfillJob) scheduleScan(shards *store.ShardMap) {
	if shards != nil && !shards.Rebalancing && shards.SlotOwners != b.owners {
		if b.owners == nil || *b.owners != *shards.SlotOwners {
			b.known = nil // keys may have left their shard before its walk reached them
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
		h := historySettings{p.Name, p.HistoryEpoch(), limitview.Period(p.Limit), edited, p.History}
		b.known[h] = true
		if !old[h] {
			b.databasesLeft = engine.Databases + int(min(b.cursor, 1))
		}
	}
}

// run continues the round up to its end or an error.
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
			err := updateKeys(ctx, b.store, b.db, chunk, backfillKey)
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

// updateKeys runs change for some keys of a database, in one update.
func updateKeys(ctx context.Context, st store.Store, db uint8, keys [][]byte, change func(tx *engine.Tx, key []byte)) error {
	return updateDatabase(ctx, st, db, func(tx *engine.Tx) {
		for _, key := range keys {
			change(tx, key)
		}
	})
}

// updateDatabase runs change with a database selected, in one update.
func updateDatabase(ctx context.Context, st store.Store, db uint8, change func(tx *engine.Tx)) error {
	ctx, cancel := context.WithTimeout(ctx, backfillTimeout)
	defer cancel()
	return st.Update(ctx, func(tx *engine.Tx) {
		tx.Select(db)
		defer tx.Select(0)
		change(tx)
	})
}

// policyToBackfill returns the policy of a stored key if its keys may need a backfill, or nil.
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
