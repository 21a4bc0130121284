package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// drainStep is the number of records encoded per lock acquisition. This takes some microseconds, for which a
// decision on the same stripe spins.
const drainStep = 32

// stripeTable is a table to be read by a checkpoint or snapshot, with the stripe whose lock protects it.
type stripeTable struct {
	st *stripe
	t  *table.Table
	db uint8
}

// encodeStats counts what a Cut, a Dump or a Frozen has encoded.
type encodeStats struct{ n codec.Written }

// Keys returns the number of changes appended so far.
func (w *encodeStats) Keys() int { return w.n.Keys }

// Level returns the FormatLevel needed to read the changes appended so far.
func (w *encodeStats) Level() int { return max(w.n.Level, 1) }

// Cut is an incremental checkpoint: the keys changed since the previous Cut, as of one instant. Append drains it in
// several steps. It is copy-on-write: if a key is written before it has been drained, its old value is saved first.
type Cut struct {
	ks       *Keyspace
	latest   int64
	flushed  [codec.TotalDatabases]bool
	policies *policy.Set // nil if the policies are unchanged
	tables   []stripeTable
	at       int // index of the next table to drain
	begun    bool
	done     bool
	encodeStats
}

// Tracks reports whether the keyspace was made with Options.Track.
func (ks *Keyspace) Tracks() bool { return ks.track }

// TrackPatches lets later checkpoints store only the changes (OpPatch) to a large value or a usage history, instead
// of the whole value. Only Load and LoadAll can apply patches. They must get every checkpoint in order, and no
// decision or Sweep may run before the last one is loaded.
func (ks *Keyspace) TrackPatches() {
	ks.lockAll()
	defer ks.unlockAll()
	ks.patching = true
	for i := range ks.stripes {
		for _, t := range ks.stripes[i].tables {
			if t != nil {
				t.TrackPatches()
			}
		}
	}
}

// Cut starts a checkpoint. It locks all stripes for a few microseconds. It panics unless the keyspace has
// Options.Track and the previous checkpoint is completely drained.
func (ks *Keyspace) Cut() *Cut {
	if !ks.track {
		panic("engine: Cut called on a keyspace without Options.Track")
	}
	if !ks.checkpointOpen.CompareAndSwap(false, true) {
		panic("engine: Cut called before the previous checkpoint was drained")
	}
	c := &Cut{ks: ks, tables: make([]stripeTable, 0, len(ks.stripes))}
	ks.lockAll()
	defer ks.unlockAll()
	if ks.journal != nil {
		ks.journal.Checkpoint()
	}
	c.latest = ks.Latest()
	c.flushed = ks.flushed
	ks.flushed = [codec.TotalDatabases]bool{}
	if p := ks.policies.Load(); p != ks.checkpointed {
		c.policies, ks.checkpointed = p, p
	}
	for i := range ks.stripes {
		st := &ks.stripes[i]
		for db, t := range st.tables {
			if t != nil && t.Dirty() > 0 {
				t.Cut()
				c.tables = append(c.tables, stripeTable{st, t, uint8(db)})
			}
		}
	}
	return c
}

// Latest returns the time of the latest decision before the checkpoint, in unix ns.
func (c *Cut) Latest() int64 { return c.latest }

// Append appends encoded changes to dst until dst is max bytes long; one large change may exceed max. It returns
// false when the checkpoint is drained, after which the next checkpoint may start.
func (c *Cut) Append(dst []byte, max int) (out []byte, more bool) {
	if !c.begun {
		// Flushes come first, because everything else in this checkpoint was written after them.
		for db, f := range c.flushed {
			if f {
				dst = codec.AppendHead(dst, OpFlushDB, uint8(db), nil)
				c.n.Count(uint8(db))
			}
		}
		if c.policies != nil {
			// Replace the whole policy set, because a Dump may have written policies that were deleted since.
			dst = codec.AppendHead(dst, OpClearPolicies, 0, nil)
			c.n.Keys++
			dst = c.n.Policies(dst, c.policies)
			c.policies = nil
		}
		c.begun = true
	}
	for c.at < len(c.tables) {
		if len(dst) >= max {
			return dst, true
		}
		dst = c.drainRecords(dst, max)
	}
	if !c.done {
		c.done = true
		c.ks.checkpointOpen.Store(false)
	}
	return dst, false
}

// drainRecords drains a few records of the current table.
func (c *Cut) drainRecords(dst []byte, max int) []byte {
	p := c.tables[c.at]
	var large codec.Large
	put := func(key []byte, v *limit.Value) {
		if !large.Take(key, v) {
			dst = c.n.Put(dst, p.db, key, v)
		}
	}
	saved := func(key, value []byte) { dst = c.n.Saved(dst, p.db, key, value) }
	del := func(key []byte) {
		dst = codec.AppendHead(dst, OpDelete, p.db, key)
		c.n.Count(p.db)
	}
	p.st.mu.Lock()
	// Check the size after each record, because a sliding log can be 30 MB.
	for range drainStep {
		if !p.t.DrainSome(1, put, saved, del) {
			c.tables[c.at] = stripeTable{} // a flushed table can now be collected
			c.at++
			break
		}
		if len(dst) >= max || large != nil {
			break
		}
	}
	p.st.mu.Unlock()
	for i := range large {
		dst = c.n.Put(dst, p.db, large[i].Key, &large[i].Value)
	}
	return dst
}

// Changed returns the approximate number of changes for the next checkpoint: changed and deleted keys, and flushed
// databases. It is 0 only if there are none.
func (ks *Keyspace) Changed() (n int64) {
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		if i == 0 {
			n = ks.nonKeyChanges()
		}
		for _, t := range st.tables {
			if t != nil {
				n += int64(t.Dirty())
			}
		}
		st.mu.Unlock()
	}
	return n
}

// nonKeyChanges returns the number of databases flushed since the last checkpoint, plus one if the policies have
// changed. The caller must hold a stripe lock.
func (ks *Keyspace) nonKeyChanges() (n int64) {
	if !ks.track {
		return 0
	}
	for _, f := range ks.flushed {
		if f {
			n++
		}
	}
	if ks.policies.Load() != ks.checkpointed {
		n++
	}
	return n
}
