package engine

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Overlay buffers a transaction's uncommitted writes. The transaction reads its own writes on top of the committed
// state. Append encodes them as a write set (called effects in this API), which Apply applies to this keyspace and
// to its replicas.
//
// An Overlay belongs to one goroutine. Unless Atomic runs it, only Sweep may change the keyspace from Begin until
// the writes are applied or discarded. Snapshots and reads of the committed state may run concurrently.
type Overlay struct {
	// Level is the highest format level that all replicas can read. Writes that need a higher level fail with
	// ErrLevel.
	Level int

	// KeyLevel is the format level for records that stay on this shard, such as receipts and the override stacks of
	// keys. It is ignored unless it is higher than Level. The two can differ on a cluster's first shard, because
	// the other shards must be able to read its policies but never read its keys.
	KeyLevel int

	// LevelUnsure means that Level is low only because some shards have not reported their format level yet.
	LevelUnsure bool

	// MaxSize limits Size: a command that would exceed it gets ErrTooLarge. 0: no limit.
	MaxSize int

	ks *Keyspace
	tx Tx

	overlayState
	isolation
	save savepoint

	keys keySet // the key of each element of entries, in the same order

	// The last key looked up: its index in entries (negative if absent), its hash, and whether it has a pending or
	// committed value.
	at    int
	hash  uint64
	found bool

	exists bool // the last key looked up has a value, or had one before the overlay deleted it

	limits map[limit.Params]uint64 // used by Append; reused memory
	copies copyPool                // reusable copies of objects
	spare  [][]byte                // reusable buffers for overlayEntry.delta

	reserved bool  // memory for the following writes is already reserved: see reserveMemory
	forNew   int64 // bytes for new keys: see reserveMemory
}

// overlayState is the part of an overlay that a Savepoint rolls back.
type overlayState struct {
	entries []overlayEntry
	flushed [codec.TotalDatabases]bool
	edited  *policy.Set // the edited policies; nil if unchanged
	counted txstats.Tally

	writes   uint64
	written  int   // number of keys written
	size     int   // upper bound on the bytes that Append writes
	grow     int64 // bytes that Apply will need, roughly
	headroom int64 // bytes by which the pending writes may exceed the memory limit

	changesGrants bool // grants were changed other than by being spent

	receipts  receiptTally
	noVictims bool // no receipt can be evicted until the commit: see markEvictionExhausted

	after    []func() // see Tx.After
	retained int      // see Tx.Retain
}

// overlayEntry is the overlay's copy of a key that was written or, under Atomic, read.
type overlayEntry struct {
	v        limit.Value // kind None means deleted; any object is a copy of the committed object
	replaces bool        // the object replaces the committed value instead of patching it
	written  bool        // the key is in the write set: written, and not flushed since
	existed  bool        // the key had a value before it was deleted or emptied
	saved    uint8       // depth of the innermost Savepoint that has saved this entry, or 0

	delta   []byte // encoded changes to the object; unused for a sliding log, which tracks its own
	changes int    // number of changes in delta
}

// Upper bounds on sizes, excluding the key itself:
//   - recordBytes is the memory of a record and its index entry.
//   - writeBytes is the size of one encoded write.
//   - entryBytes is the size of one encoded entry of a sliding log.
//
// writeBytes is normally enough for a sliding log too. An overlay has a single timestamp, so it adds one entry and
// reduces at most one. The exceptions are a conversion, which adds two, and a refund to an older entry, which rewrites
// all later entries.
const (
	recordBytes = 64
	writeBytes  = 64
	entryBytes  = 20

	receiptWriteBytes = 8 // bytes by which an encoded receipt can exceed writeBytes

	// The encoded size of a policy change, or of the record that names the policies file.
	policyWriteBytes = 220 + calendar.MaxName
)

// NewOverlay makes an empty overlay.
func (ks *Keyspace) NewOverlay() *Overlay {
	return &Overlay{Level: FormatLevel, ks: ks, keys: newKeySet(), limits: make(map[limit.Params]uint64)}
}

// Begin empties the overlay and starts its transaction. The transaction's time is the later of now and
// Keyspace.Latest, in unix ns, and stays fixed however long the transaction takes. Begin does not advance
// Keyspace.Latest; Apply does.
func (o *Overlay) Begin(now int64) *Tx {
	o.reset()
	o.tx = Tx{b: o, overlay: o, ks: o.ks, now: min(max(now, o.ks.Latest(), 0), limit.MaxTime), clockOffset: o.ks.clockOffset.Load(), scratchMem: o.tx.scratchMem.resetForReuse()}
	return &o.tx
}

// Now is the time of the transaction, unix ns.
func (o *Overlay) Now() int64 { return o.tx.now }

// Writes counts the changes since Begin.
func (o *Overlay) Writes() uint64 { return o.writes }

// Decisions counts the decisions since Begin, without peeks.
func (o *Overlay) Decisions() int { return len(o.counted.Decisions) }

// Size returns an upper bound on the bytes that Append writes.
func (o *Overlay) Size() int { return o.size }

// ChangesPolicies reports whether a policy, an override or a grant was changed since Begin.
func (o *Overlay) ChangesPolicies() bool {
	for i := range o.entries {
		if o.entries[i].written && o.keys.db(i) == codec.Overrides {
			return true
		}
	}
	return o.edited != nil || o.changesGrants
}

// Limits on the memory that an overlay retains for reuse: maxPooledKeys keys, and maxPooledItems each of limits,
// delta buffers and object copies. Buffers and copies above maxPooledBytes are not retained.
const (
	maxPooledKeys  = 1 << 16
	maxPooledItems = 1 << 10
	maxPooledBytes = 4 << 10
)

func (o *Overlay) reset() {
	for i := range o.entries {
		if done := o.entries[i].delta; cap(done) > 0 && cap(done) <= maxPooledBytes && len(o.spare) < maxPooledItems {
			o.spare = append(o.spare, done[:0])
		}
	}
	if cap(o.entries) > maxPooledKeys {
		o.entries = nil
	}
	if len(o.limits) > maxPooledItems {
		o.limits = make(map[limit.Params]uint64)
	}
	if o.copies.reset() {
		clear(o.entries) // drop the entries' references to the object copies
	}
	o.counted.Reset()
	o.overlayState = overlayState{entries: o.entries[:0], counted: o.counted}
	o.save.reset()
	o.keys.reset()
	o.at, o.reserved = -1, false
}

// Append appends the encoded write set to dst. Policy changes and flushes come first, then the keys in the order in
// which they entered the overlay. Without changes, it appends nothing.
func (o *Overlay) Append(dst []byte) []byte {
	clear(o.limits)
	w := codec.EffectWriter{Dst: dst, Now: o.tx.now, Limits: o.limits}
	if o.edited != nil {
		o.edited.Differences(o.ks.policies.Load(), func(op uint8, body []byte) {
			w.Head(codec.EffectPolicy, 0, 0, append([]byte{op}, body...))
		})
	}
	for db, f := range o.flushed {
		if f {
			w.Head(codec.EffectFlush, 0, uint8(db), nil)
		}
	}
	for i := range o.entries {
		h := &o.entries[i]
		switch {
		case !h.written:
		case h.v.Kind == limit.None:
			w.Head(codec.EffectDelete, 0, o.keys.db(i), o.keys.key(i))
		default:
			w.Value(o.keys.db(i), o.keys.key(i), &h.v, h.replaces, h.changes, h.delta)
		}
	}
	return w.Dst
}

// entryForWrite returns the entry for the last key looked up, creating it if needed, and marks it as written.
func (o *Overlay) entryForWrite(tx *Tx, key []byte) *overlayEntry {
	tx.assertCursorAt(key, o.hash)
	o.writes++
	if o.at < 0 {
		o.addEntry(tx, key)
	}
	o.saveForRollback(o.at)
	h := &o.entries[o.at]
	if !h.written {
		h.written = true
		o.written++
		o.size += writeBytes + len(key)
	}
	return h
}

// addEntry adds an empty entry for the last key looked up.
func (o *Overlay) addEntry(tx *Tx, key []byte) {
	o.at = o.keys.add(o.hash, tx.db, key)
	o.entries = append(o.entries, overlayEntry{})
}

// The following methods implement the backing interface.

func (o *Overlay) find(tx *Tx, key []byte, decide bool) {
	if decide && o.access != accessExclusive {
		o.ks.Advance(tx.now)
	}
	tx.foundDB = tx.db
	o.hash = o.ks.hash(key)
	o.at = o.keys.find(o.hash, tx.db, key)
	if o.at >= 0 {
		tx.v = o.entries[o.at].v
	} else if o.flushed[tx.db] {
		tx.v = limit.Value{}
	} else {
		o.readCommitted(tx, key)
	}
	tx.dropExpired()
	o.found = tx.v.Kind != limit.None
	o.exists = o.found || (o.at >= 0 && o.entries[o.at].existed)
}

// readCommitted reads the key's committed value into tx.v.
func (o *Overlay) readCommitted(tx *Tx, key []byte) {
	tx.v = limit.Value{}
	if st := o.lockStripe(o.ks.stripeIndexOf(o.hash)); st != nil {
		if o.access == accessOptimistic && st.hasWritesAfter(tx) {
			o.mustRetry = true
		}
		if t := st.tables[tx.db]; t != nil {
			t.Get(o.hash, key, &tx.v)
			o.keepLockIfObject(tx)
		}
		o.unlockStripe(st)
	}
	if o.access == accessOptimistic {
		o.addToReadSet(tx, key)
	}
}

func (o *Overlay) put(tx *Tx, key []byte) error {
	if tx.AbandonProbe() {
		return nil
	}
	if k := tx.v.Kind; k.HasObject() {
		tx.change = limit.Change{}
		return o.changeObject(tx, key, k, tx.v.Limit, &tx.change)
	}
	if err := o.admitWrite(tx, key, tx.v.Kind, 0, 0); err != nil {
		return err
	}
	h := o.entryForWrite(tx, key)
	h.v, h.delta, h.changes = tx.v, nil, 0
	return nil
}

func (o *Overlay) changeObject(tx *Tx, key []byte, k limit.Kind, p limit.Params, c *limit.Change) error {
	if tx.AbandonProbe() {
		return nil
	}
	if err := o.admitWrite(tx, key, k, tx.v.GrowBy(k, c), len(c.Data)); err != nil {
		return err
	}
	h := o.entryForWrite(tx, key)
	h.existed = o.exists // the change may leave the object empty
	if !o.found || h.v.Kind != k {
		// This is the overlay's first change to the object, or the old value has expired, so start a new copy.
		h.replaces = !o.found
		h.delta, h.changes = nil, 0
		h.v = limit.Value{Kind: k, Object: o.copies.copy(k, tx.v.ObjectOf(k))}
	}
	h.v.Limit, h.v.Ban = p, tx.v.Ban
	if g := h.v.Log(); g != nil {
		_, _, shared := g.Changed()
		o.size += max(0, c.Log.Keep-(g.Len()-shared)) * entryBytes
	} else {
		if c.Whole {
			o.size -= len(h.delta)
			h.delta, h.changes = h.delta[:0], 0
			if o.at < o.save.entryCount {
				h.delta = nil // a Savepoint may need the old bytes
			}
		}
		if n := len(o.spare); h.delta == nil && n > 0 {
			h.delta, o.spare = o.spare[n-1], o.spare[:n-1]
		}
		was := len(h.delta)
		h.delta = codec.AppendChange(h.delta, k, c, tx.now)
		if len(h.delta) > was {
			h.changes++
			o.size += len(h.delta) - was
		}
	}
	o.copies.change(k, h.v.Object, c)
	return nil
}

func (o *Overlay) discardFoundValue() { o.found = false }

func (o *Overlay) lockKeys(*Tx, []Request) { o.forNew = 0 }

func (o *Overlay) unlockKeys(*Tx) { o.reserved = false }

func (o *Overlay) remove(tx *Tx, key []byte) {
	h := o.entryForWrite(tx, key)
	h.v, h.existed = limit.Value{}, o.exists
}

func (o *Overlay) policies() *policy.Set {
	if o.edited != nil {
		return o.edited
	}
	return o.ks.policies.Load()
}

// editPolicies changes the overlay's own copy, so that a batch of many changes needs only one copy.
func (o *Overlay) editPolicies(change func(s *policy.Set) bool) {
	c := o.edited
	if c == nil {
		o.base = o.ks.policies.Load()
		c = o.base
	}
	if c != o.edited || c == o.save.edited {
		c = c.Edit()
	}
	if !change(c) {
		return
	}
	o.edited = c
	o.requireAllStripes()
	o.writes++
	o.size += c.Edits()*policyWriteBytes + c.TierBytes()
}

func (o *Overlay) releaseLocks() {}

func (o *Overlay) flushDatabases(_ *Tx, first, last int) {
	for _, base := range o.ks.databaseRanges() {
		o.flushDBRange(base+first, base+last)
	}
}

// flushDBRange empties the databases from first to last, and discards the pending writes to them.
func (o *Overlay) flushDBRange(first, last int) {
	o.writes++
	for db := first; db <= last; db++ {
		o.flushed[db] = true
		o.size += 2
	}
	for i := range o.entries {
		if db := int(o.keys.db(i)); db >= first && db <= last {
			o.saveForRollback(i)
			h := &o.entries[i]
			h.v, h.written = limit.Value{}, false
		}
	}
	o.at = -1
	o.requireAllStripes()
	o.counted.Flush(first, last)
}

// EachWritten calls f with the keys that were written since Begin.
func (o *Overlay) EachWritten(f func(db uint8, key []byte)) {
	for i := range o.entries {
		if o.entries[i].written {
			f(o.keys.db(i), o.keys.key(i))
		}
	}
}

// EditsPolicies reports whether a policy was changed since Begin.
func (o *Overlay) EditsPolicies() bool { return o.edited != nil }

// sharedCounters helps to isolate the many scripts and transactions that share one Overlay transaction on a
// cluster's leader. Overlay.Begin resets it.
type sharedCounters struct {
	walks   int
	scanned int   // keys that Scan has visited
	ticks   int64 // calls of UniqueNow under the debug clock

	reportsRead int // lets tests bound the work of a search for reports

	firstUnique, lastUnique int64 // first and last result of UniqueNow under the real clock, in decision time, or 0
}

// Walks counts the steps taken since Begin by Top, ScanUsage and similar calls, which do not see the overlay's
// pending writes.
func (o *Overlay) Walks() int { return o.tx.shared.walks }
