package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// drainStep is how many records are encoded while a stripe is locked: some 20 µs, which a client cannot
// distinguish from the network.
const drainStep = 128

// stripeTable is one table of a Cut or Dump, with the stripe that locks it.
type stripeTable struct {
	st *stripe
	t  *table.Table
	db uint8
}

// encodeStats counts what a Cut, a Dump or a Frozen has encoded.
type encodeStats struct{ n codec.Written }

// Keys is how many changes were appended so far.
func (w *encodeStats) Keys() int { return w.n.Keys }

// Level is the FormatLevel that a program needs to read what was appended so far.
func (w *encodeStats) Level() int { return max(w.n.Level, 1) }

// Cut has the keys that have changed since the last Cut, all as they were at one instant. Draining it takes
// several steps. If a key is written before its turn, its old value is saved first.
type Cut struct {
	ks       *Keyspace
	latest   int64
	flushed  [codec.Spaces]bool
	policies *policy.Set // nil: unchanged
	tables   []stripeTable
	at       int // tables before this are drained
	begun    bool
	done     bool
	encodeStats
}

// Tracks reports whether the keyspace was made with Options.Track.
func (ks *Keyspace) Tracks() bool { return ks.track }

// TrackPatches lets later cuts hold the changes of a large value or a history (OpPatch) in place of all of it. Only Load
// can apply them. It needs every cut in order, and nobody may decide or sweep before the last one is loaded.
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

// Cut begins a drain. It locks all stripes for some microseconds. The keyspace must have Options.Track, and
// the last cut must be completely drained. Otherwise Cut panics.
func (ks *Keyspace) Cut() *Cut {
	if !ks.track {
		panic("engine: Cut of a keyspace that does not track changes")
	}
	if !ks.checkpointOpen.CompareAndSwap(false, true) {
		panic("engine: Cut before the last one was drained")
	}
	c := &Cut{ks: ks, tables: make([]stripeTable, 0, len(ks.stripes))}
	ks.lockAll()
	defer ks.unlockAll()
	if ks.journal != nil {
		ks.journal.Checkpoint()
	}
	c.latest = ks.Latest()
	c.flushed = ks.flushed
	ks.flushed = [codec.Spaces]bool{}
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

// Latest is the latest time of any decision at the instant of the cut, unix ns.
func (c *Cut) Latest() int64 { return c.latest }

// Append appends encoded changes to dst until it is max bytes long. One large change may exceed that. It
// returns false when the cut is drained. Then the next one may begin.
func (c *Cut) Append(dst []byte, max int) (out []byte, more bool) {
	if !c.begun {
		// Flushes come first, because everything else in this cut was written after them.
		for db, f := range c.flushed {
			if f {
				dst = codec.AppendHead(dst, OpFlushDB, uint8(db), nil)
				c.n.Count(uint8(db))
			}
		}
		if c.policies != nil {
			// All of them, because a Dump may have shown some that were deleted since.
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
	// One by one, because a sliding log can have 30 MB.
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

// Changed is the number of changes for the next Cut, roughly the changed and deleted keys and the flushed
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

// nonKeyChanges is the number of databases that were flushed since the last cut, plus one if the policies have
// changed. The caller has locked a stripe.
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
