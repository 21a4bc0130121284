package shard

import (
	"context"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Only the first shard changes the catalog. The leader of each other shard pulls the missing changes into its own
// Raft log, either when the first shard asks it to or when a poll shows a newer version.

// editCatalog commits a change to the shard list or the rebalance plan. It runs on the first shard. The change
// function gets a fresh copy of the committed catalog, and must recheck any condition that the caller tested
// earlier.
func (co *Coordinator) editCatalog(ctx context.Context, change func(c *state.Catalog) (changed bool, err error)) error {
	return co.host.EditShard(ctx, func(s *state.Shard, _ Entry) (*state.ShardEdit, error) {
		c := s.Catalog.Clone()
		if changed, err := change(c); !changed {
			return nil, err
		}
		return &state.ShardEdit{Catalog: c, Change: new(state.CatalogChange)}, nil
	})
}

// LowestLevel returns the lowest format level in the other shards' latest reports, or 0 if a shard has not reported
// yet.
func (co *Coordinator) LowestLevel() int {
	s, level := co.state.Shard(), engine.FormatLevel
	for _, m := range s.Catalog.Members {
		if m.ID != s.ID {
			level = min(level, co.peers.lastReport(m.ID).Level)
		}
	}
	return level
}

// DeliverCatalog returns when all shards have committed every change of the catalog that was acknowledged before
// the call. After an error, delivery continues in the background.
func (co *Coordinator) DeliverCatalog(ctx context.Context) error {
	if co.state.Shard() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, co.deliveryTimeout()+co.cfg.DecisionTimeout)
	defer cancel()
	return co.callLeader(ctx, store.FirstShard, opDeliver, none{}, nil)
}

// deliveryTimeout returns the timeout for delivering the catalog, which is long enough to cover a leader election.
func (co *Coordinator) deliveryTimeout() time.Duration {
	return max(2*co.cfg.ElectionTimeout, co.cfg.DecisionTimeout)
}

func (co *Coordinator) serveDeliverCatalog(ctx context.Context, _ none) (none, error) {
	ctx, cancel := context.WithTimeout(ctx, co.deliveryTimeout())
	defer cancel()
	if err := co.host.ConfirmLead(ctx); err != nil {
		return none{}, err
	}
	c := co.state.Shard().Catalog
	return none{}, co.deliverCatalogVersion(ctx, c.Members, c.Version)
}

// deliverCatalogVersion asks the given shards to pull at least the given catalog version, and waits until they have
// it.
func (co *Coordinator) deliverCatalogVersion(ctx context.Context, to []state.ShardMember, version uint64) error {
	return forEachShard(to, func(_, id int) error {
		if id == store.FirstShard || co.peers.lastReport(id).Version >= version {
			return nil
		}
		defer co.peers.triggerPoll(id)
		return co.callLeader(ctx, id, opPull, version, nil)
	})
}

func (co *Coordinator) serveCatalog(_ context.Context, since uint64) (state.CatalogCopy, error) {
	return co.state.CatalogSince(since), nil
}

func (co *Coordinator) servePullCatalog(ctx context.Context, version uint64) (none, error) {
	return none{}, co.pullCatalog(ctx, version)
}

// pullCatalog updates this shard's catalog to at least the given version. Only the leader may call it. ctx limits
// only the wait for another pull: a copy that has begun is a transfer, and outlasts ctx.
func (co *Coordinator) pullCatalog(ctx context.Context, version uint64) error {
	if co.state.Shard().Catalog.Version >= version {
		return nil
	}
	select {
	case co.pullLock <- struct{}{}:
		defer func() { <-co.pullLock }()
	case <-ctx.Done():
		return rpc.Errorf("the catalog is still being copied")
	}
	had := co.state.Shard().Catalog
	if had.Version >= version {
		return nil
	}
	ctx, err := co.transferContext()
	if err != nil {
		return err
	}
	term := co.host.Term()
	var c state.CatalogCopy
	if err := co.transferWithLeader(ctx, store.FirstShard, opCatalog, had.Version, &c); err != nil {
		return rpc.Errorf("the catalog cannot be fetched: %v", err)
	}
	if c.Catalog.Version < version {
		return rpc.ErrNoLeader // the reply came from a deposed leader
	}
	if err := co.shiftOverrideExpiries(ctx, c.Overrides); err != nil {
		return rpc.Errorf("the catalog cannot be fetched: %v", err)
	}
	for _, edit := range co.catalogEdits(&had, &c) {
		err := co.host.EditShard(ctx, func(s *state.Shard, next Entry) (*state.ShardEdit, error) {
			if next.Term != term || s.Catalog.Version != had.Version { // another leader may have pulled a newer catalog meanwhile
				return nil, rpc.ErrDeposed
			}
			return edit(s, next)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// shiftOverrideExpiries converts the expiry times of overrides from the first shard's clock to this shard's clock.
// Otherwise a shard whose clock is ahead would expire a network block immediately.
func (co *Coordinator) shiftOverrideExpiries(ctx context.Context, parts state.Parts) (err error) {
	if len(parts) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	var first preflight
	before := co.host.LeaderNow()
	if err := co.callLeader(ctx, store.FirstShard, opCheck, 0, &first); err != nil {
		return err
	}
	after := co.host.LeaderNow()
	if first.Time >= before-int64(maxSkew) && first.Time <= after+int64(maxSkew) {
		return nil
	}
	for i := 0; i < len(parts) && err == nil; i++ {
		parts[i], err = engine.ShiftChunk(nil, parts[i], first.Time, after)
	}
	return err
}

// catalogEdits splits a catalog copy into edits of one log entry each. Only the last edit sets the new version, so
// an interrupted copy is repeated.
func (co *Coordinator) catalogEdits(had *state.Catalog, c *state.CatalogCopy) (edits []Editor) {
	if c.Scripts != nil {
		flush := had.Version == 0 || had.ScriptFlushes != c.Catalog.ScriptFlushes
		for texts := *c.Scripts; flush || len(texts) > 0; flush = false {
			n, first := 0, flush
			for size := 0; n < len(texts) && size < co.cfg.EntryBytes; n++ {
				size += len(texts[n])
			}
			part := texts[:n]
			texts = texts[n:]
			edits = append(edits, func(_ *state.Shard, next Entry) (*state.ShardEdit, error) {
				co.state.Lock()
				defer co.state.Unlock()
				if first {
					next.Scripts.Flush()
				}
				for _, text := range part {
					next.Scripts.Load(text) // cannot fail: the first shard has the same size limit
				}
				return new(state.ShardEdit), nil
			})
		}
	}
	parts := c.Overrides
	if c.Whole {
		parts = append(parts, co.staleOverrideDeletes(parts)...)
	}
	if len(parts) == 0 {
		parts = [][]byte{nil}
	}
	parts[0] = slices.Concat(c.Policies, parts[0]) // policies first, because overrides refer to policy generations
	for i, part := range parts {
		e := &state.ShardEdit{Values: part}
		if i == len(parts)-1 {
			e.Catalog = &c.Catalog
		}
		edits = append(edits, func(*state.Shard, Entry) (*state.ShardEdit, error) { return e, nil })
	}
	return edits
}

// staleOverrideDeletes returns encoded deletes for the network overrides that this shard has but the first shard
// does not. The argument is the first shard's complete list of network overrides.
func (co *Coordinator) staleOverrideDeletes(all [][]byte) [][]byte {
	wanted := map[string]bool{}
	for _, part := range all {
		_ = engine.VisitChunk(part, func(c *engine.Change) error { // Install reports corrupt data later
			wanted[string(c.Key)] = true
			return nil
		})
	}
	var gone state.Parts
	co.cfg.Keyspace.WalkCatalog(func(db uint8, key []byte) {
		if !wanted[string(key)] {
			gone.Add(func(dst []byte) []byte { return engine.AppendDelete(dst, db, key) })
		}
	})
	return gone
}
