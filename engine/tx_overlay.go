package engine

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Overlay runs transactions whose changes do not count yet. It keeps them, and shows them to the same
// transaction on top of the committed state. They can be encoded as effects, which Apply applies to this
// keyspace and to others in the same state.
//
// An Overlay belongs to one goroutine. From Begin until its changes were used, nobody else may change the
// keyspace, except by Sweep. Views and reads of the committed state may go on.
type Overlay struct {
	// Level is the highest format level that everybody who applies the effects can read. Values that need a
	// higher one are refused with ErrLevel.
	Level int

	// KeyLevel, if it is higher, takes the place of Level for receipts and for the layers of keys. The first shard of a
	// cluster holds its policies back for the other shards, which never read its keys.
	KeyLevel int

	// LevelUnsure says that Level is low only because some shards have not been heard from.
	LevelUnsure bool

	// MaxSize limits Size: a command that would exceed it gets ErrTooLarge. 0: no limit.
	MaxSize int

	ks *Keyspace
	tx Tx

	overlayState
	isolation
	save savepoint

	keys keySet // the keys of held, in the same order

	// The last key that was found: its position in held, or below 0; its hash; and whether it has a value,
	// here or committed.
	at    int
	hash  uint64
	found bool

	exists bool // it has a value, or had one before the overlay deleted it

	limits map[limit.Params]uint64 // used by Append; reused memory
	copies copyPool                // of objects; reused memory
	spare  [][]byte                // for held.done; reused memory

	reserved bool  // memory for everything that follows was checked: see reserve
	forNew   int64 // bytes for new keys: see reserve
}

// overlayState is what an overlay keeps, and what a Savepoint restores.
type overlayState struct {
	entries []overlayEntry
	flushed [codec.Spaces]bool
	edited  *policy.Set // nil: unchanged
	counted txstats.Tally

	writes   uint64
	written  int   // keys
	size     int   // the most bytes that Append can write
	grow     int64 // bytes that Apply will need, roughly
	headroom int64 // by how many bytes that may exceed the memory limit

	changesGrants bool // other than by spending them

	receipts  receiptTally
	noVictims bool // see evictReceipts

	after    []func() // see Tx.After
	retained int      // see Tx.Retain
}

// overlayEntry is one key that was written, or in Atomic read.
type overlayEntry struct {
	v        limit.Value // kind None: deleted. Its object is a copy of the committed one
	replaces bool        // only for objects: the committed value does not count
	written  bool        // and not flushed since, so it has an effect
	existed  bool        // it had a value before it was deleted or emptied
	saved    uint8       // depth of the innermost Savepoint that has saved it; 0: none

	delta   []byte // the changes to the object, encoded; a copy of a log knows its own
	changes int    // how many changes these are
}

// The most memory that a key needs with its record and its place in the index, besides the bytes of the key,
// and the most bytes of an effect besides those. That also holds for a log: an overlay has one time, so a log
// gets one new entry, and perhaps an old one that was reduced. Only a refund to an older entry writes more:
// all entries after it again, with at most entryBytes each.
const (
	recordBytes = 64
	writeBytes  = 64
	entryBytes  = 20

	receiptWriteBytes = 8 // by which the numbers of a receipt can exceed writeBytes

	// The size of the effect of a policy, and of the one that names the policies file.
	policyWriteBytes = 220 + calendar.MaxName
)

// NewOverlay makes an empty overlay.
func (ks *Keyspace) NewOverlay() *Overlay {
	return &Overlay{Level: FormatLevel, ks: ks, keys: newKeySet(), limits: make(map[limit.Params]uint64)}
}

// Begin empties the overlay and starts its transaction at time now, unix ns, or at the latest time if that is
// later. Everything in it happens at this time, however long it takes. Begin does not change the latest time;
// Apply does. Scan and Count of the transaction show only the committed state.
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

// Size is the most bytes that Append can write.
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

// How much an overlay keeps its memory for: maxPooledKeys keys, and maxPooledItems limits, changes and copies of up to maxPooledBytes.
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
		clear(o.entries) // they point to them
	}
	o.counted.Reset()
	o.overlayState = overlayState{entries: o.entries[:0], counted: o.counted}
	o.save.reset()
	o.keys.reset()
	o.at, o.reserved = -1, false
}

// Append appends the effects of all changes to dst, in the order in which the keys were first written.
// Without changes, it appends nothing.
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

// entryForWrite returns the held key of the last find, and adds it if necessary.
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

// addEntry adds the key of the last find, without a value.
func (o *Overlay) addEntry(tx *Tx, key []byte) {
	o.at = o.keys.add(o.hash, tx.db, key)
	o.entries = append(o.entries, overlayEntry{})
}

// The backing of Tx.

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

// readCommitted reads the committed value.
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
	h.existed = o.exists // the change may leave it empty
	if !o.found || h.v.Kind != k {
		// The first change to it, or to something that has expired meanwhile.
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

// flushDBRange empties databases. Earlier writes no longer count.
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

// On a cluster's leader, many scripts and transactions share one transaction of an Overlay. These counters keep
// them from noticing. Overlay.Begin resets them.
type sharedCounters struct {
	walks int
	ticks int64 // calls of UniqueNow under the debug clock

	firstUnique, lastUnique int64 // other results of UniqueNow, in the time of decisions; 0: none
}

// Walks counts the steps of Scan, Count and the like since Begin. Those miss the overlay's own writes.
func (o *Overlay) Walks() int { return o.tx.shared.walks }
