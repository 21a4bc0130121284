// Package table implements the hash table that holds one database of one stripe of a keyspace. It is designed for
// many small records:
//
//   - Records live in slabs: pointer-free pages of up to 16 KiB with slots of one size. The garbage collector
//     sees only the pages, 25,000 for ten million records. A record moves only if it outgrows its slot.
//   - The index uses extendible hashing in blocks of 1 KiB. It is never rehashed as a whole: the largest growth
//     step moves about 800 words, and a large, growing index has a load factor between 65 and 81%.
//   - Limits are interned, so a record holds only a 4-byte ID for its limit.
//   - A table can track changes, for incremental point-in-time checkpoints.
//
// A token bucket with a 14-byte key takes 40 bytes in a page and 10 to 12 in the index. A variable-size value, such
// as a sliding log, is a limit.Object that the record refers to by index.
//
// A Table is not safe for concurrent use, not even for reading: the caller holds a lock. Only the Budget is shared.
// Nothing here reads a clock, and lookups return expired records too.
package table

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// MaxKey is the maximum key length in bytes. The minimum is 1.
const MaxKey = 4096

// Errors of Put, ChangeObject and Load.
var (
	// ErrFull means that the budget is used up, even after this table's expired records were freed. The write had
	// no effect.
	ErrFull = errors.New("the memory limit is reached")
	// ErrKey means that the key is empty or too long.
	ErrKey = fmt.Errorf("key length must be 1 to %d bytes", MaxKey)
)

// Options of a Table.
type Options struct {
	// Budget limits the memory; nil means no limit.
	Budget *Budget
	// Track records changes, for Cut and DrainSome.
	Track bool
	// Hash must be the function that callers use to hash the keys they pass to the table. The table uses the low 32
	// bits, so use the top bits to distribute keys over several tables.
	Hash func([]byte) uint64
	// Count, if not nil, is called with +1 when a key is added, and with −1 when it is removed.
	Count func(key []byte, n int32)
	// CountObject, if not nil, is called for objects of limit.KindData and limit.KindLayers: with −1 before an
	// object is changed or removed, and with +1 after it is written.
	CountObject func(key []byte, o limit.Object, n int32)
	// CountLimits, if not nil, is called with +1 or −1 when the number of distinct limits changes.
	CountLimits func(n int32)
	// Recycle makes inserts sweep expired records before allocating a page. It is for records that are created
	// faster than the caller can sweep them.
	Recycle bool
	// SparesReserve keeps this table from using up the headroom above the memory limit (see Budget.Above). When the
	// table is forced to allocate above the limit, the headroom moves up by the same amount.
	SparesReserve bool
}

// Table is a hash table of records. Make one with New.
type Table struct {
	// In each of these structs, the fields that every decision reads come first. There are many tables, and their
	// metadata should not evict records from the CPU cache.
	index            index
	limits           limitInterner
	needsBeforeWrite bool // writes must call beforeWrite, because changes are tracked or a snapshot is open
	dirty            dirtyTracker
	slab             slab
	frozen           snapshotState

	acct        memAccount
	hash        func([]byte) uint64
	count       func(key []byte, n int32)
	countObject func(key []byte, o limit.Object, n int32)
	n           int
	now         int64
	swept       int64
	deleted     int64 // latest time at which a record was removed, unix ns
	loading     bool
	recycles    bool

	objects     []limit.Object // records refer to their objects by index into this slice
	freeObjects []uint32
	ended       int64 // expired leases that were removed

	persistent int // number of Redis values without a TTL

	value   limit.Value // passed to callbacks; a local variable would escape to the heap
	scanned scanWindow
	sink    uint64 // receives prefetched values, so that the compiler keeps the loads
}

// New makes an empty table, which takes about 2 KiB.
func New(o Options) *Table {
	if o.Budget == nil {
		o.Budget = NewBudget(0)
	}
	t := &Table{acct: memAccount{budget: o.Budget, sparesReserve: o.SparesReserve}, hash: o.Hash, count: o.Count, countObject: o.CountObject, recycles: o.Recycle}
	t.acct.forceReserve(int(unsafe.Sizeof(*t)))
	t.slab.init(&t.acct)
	t.index.init(&t.acct)
	t.limits.acct, t.limits.hash, t.limits.count = &t.acct, o.Hash, o.CountLimits
	t.dirty.init(&t.acct, o.Track)
	t.needsBeforeWrite = o.Track
	return t
}

// Close returns all memory to the budget. A pending drain may continue; its memory is not counted any more.
func (t *Table) Close() { t.acct.close() }

// Len returns the number of records, including expired ones.
func (t *Table) Len() int { return t.n }

// SetNow tells the table the latest time, unix ns. A Put may free records that have expired by then if the
// budget is used up.
func (t *Table) SetNow(now int64) { t.now = now }

// Force sets whether later calls may exceed the budget. It is for writes whose memory use was already approved
// elsewhere.
func (t *Table) Force(on bool) { t.acct.force = on }

// SetHeadroom lets later calls exceed the budget by up to headroom bytes.
func (t *Table) SetHeadroom(headroom int64) { t.acct.headroom = headroom }

// Find returns where the record of a key is, or NoRef. The Ref is valid until the next write.
func (t *Table) Find(hash uint64, key []byte) Ref {
	f := uint32(hash)
	for s := t.index.segmentFor(f); s != nil; s = s.next {
		for l := s.homeLine(f); ; l = s.nextLine(l) {
			line := s.lineAt(l)
			for m := line.matchHash(f); m != 0; m &= m - 1 {
				ref := Ref(line[bits.TrailingZeros32(m)%lineWords])
				if ref == NoRef {
					continue
				}
				if rec := t.slab.slot(ref); string(keyOf(rec)) == string(key) {
					return ref
				}
			}
			if !line.isFull() {
				break
			}
		}
	}
	return NoRef
}

// Read fills v with the value that Find has found, or with the zero Value for NoRef. An object in v belongs
// to the table: do not change it. It is valid until the next write.
func (t *Table) Read(ref Ref, v *limit.Value) {
	if ref == NoRef {
		*v = limit.Value{}
		return
	}
	t.readValue(t.slab.slot(ref), v)
}

// Kind returns the stored kind of the record at ref. For a calendar counter with a stored overage, that is
// kindOverage rather than limit.KindCalendar.
func (t *Table) Kind(ref Ref) limit.Kind { return kindOf(t.slab.slot(ref)) }

// HasRoom reports whether there are free slots for n new records of kind k with keys of keyLen bytes.
func (t *Table) HasRoom(k limit.Kind, keyLen, n int) bool {
	s := &t.slab
	for i := s.partial[sizeClassFor(recordSize(recordLayout(k), keyLen))]; i != 0 && n > 0; i = s.pages[i].next {
		p := &s.pages[i]
		n -= len(p.data)/p.slotSize() - int(p.used)
	}
	return n <= 0
}

// Get combines Find and Read. It fills v with the key's value, and returns the Ref for a subsequent write.
func (t *Table) Get(hash uint64, key []byte, v *limit.Value) Ref {
	ref := t.Find(hash, key)
	t.Read(ref, v)
	return ref
}

// Bucket is the fast path for reading a token or leaky bucket. ok is true if the record at ref has kind k and limit
// p and is not banned, as in nearly all decisions.
func (t *Table) Bucket(ref Ref, k limit.Kind, p *limit.Params) (b limit.Bucket, ok bool) {
	rec := t.slab.slot(ref)
	if layoutOfRecord(rec) != recordLayout(k) || *t.limits.limitAt(limitIDOf(rec)) != *p {
		return limit.Bucket{}, false
	}
	return limit.Bucket{FullAt: stateWord(rec, 0), Rem: stateWord(rec, 1)}, true
}

// BannedBucket is like Bucket for a record with a ban. It also returns the end of the ban, which may have passed.
// That time is 0 if the record has no ban, or its kind or limit differs.
func (t *Table) BannedBucket(ref Ref, k limit.Kind, p *limit.Params) (b limit.Bucket, until int64) {
	rec := t.slab.slot(ref)
	if layoutOfRecord(rec) != recordLayout(k)|layoutBanned || *t.limits.limitAt(limitIDOf(rec)) != *p {
		return limit.Bucket{}, 0
	}
	return limit.Bucket{FullAt: stateWord(rec, 0), Rem: stateWord(rec, 1)}, stateWord(rec, 2)
}

// PutBucket updates in place a bucket that Bucket returned. b must have more tokens used than before, so that it
// expires no earlier and the page's minExpiry stays valid. PutBucket cannot fail for lack of memory.
func (t *Table) PutBucket(ref Ref, b limit.Bucket) {
	rec := t.slab.slot(ref)
	if t.needsBeforeWrite {
		t.beforeWrite(ref, rec)
	}
	setStateWord(rec, 0, b.FullAt)
	setStateWord(rec, 1, b.Rem)
}

// Number returns the expiry and the value of the integer at ref. ok is false if the record is not an integer.
func (t *Table) Number(ref Ref) (until, n int64, ok bool) {
	rec := t.slab.slot(ref)
	if layoutOfRecord(rec) != recordLayout(limit.KindNumber) {
		return 0, 0, false
	}
	return stateWord(rec, 0), stateWord(rec, 1), true
}

// PutNumber updates in place an integer that Number returned. It cannot fail for lack of memory.
func (t *Table) PutNumber(ref Ref, n int64) {
	rec := t.slab.slot(ref)
	if t.needsBeforeWrite {
		t.beforeWrite(ref, rec)
	}
	setStateWord(rec, 1, n)
}

// Put stores v under key. ref must be the result of Get for the key, with no write in between. The table takes
// ownership of v's object; use ChangeObject to modify it. A record may move to a larger slot if it changes its
// kind, or gains a ban or a stored overage. After ErrFull or ErrKey nothing has changed. Put always succeeds if the
// record keeps its layout and has no object.
func (t *Table) Put(hash uint64, key []byte, ref Ref, v *limit.Value) error {
	if ref == NoRef {
		return t.insert(hash, key, v, &noChange)
	}
	rec := t.slab.slot(ref)
	if layoutOfRecord(rec) != layoutForValue(v) || holdsObject(v.Kind) {
		return t.replaceValue(hash, key, ref, v, &noChange)
	}
	t.beforeWrite(ref, rec)
	t.setRecordLimit(rec, v.Limit)
	t.adjustPersistentCount(rec, -1)
	writeState(rec, v)
	t.adjustPersistentCount(rec, +1)
	t.slab.lowerMinExpiry(ref, v.Expiry())
	return nil
}

// setRecordLimit gives a record another limit. It cannot fail, because an existing record must be writable even if
// the budget is used up.
func (t *Table) setRecordLimit(rec []byte, p limit.Params) {
	i := limitIDOf(rec)
	if *t.limits.limitAt(i) == p {
		return
	}
	force := t.acct.force
	t.acct.force = true
	newID, _ := t.limits.intern(p)
	t.acct.force = force
	t.limits.release(i)
	setLimitID(rec, newID)
}

// insert stores v under a new key. If v's kind needs an object and v.Object is nil, a new object is created and c
// is applied to it. replaceValue, moveToLargerSlot and allocRecord use c in the same way.
func (t *Table) insert(hash uint64, key []byte, v *limit.Value, c *limit.Change) error {
	if len(key) < 1 || len(key) > MaxKey {
		return ErrKey
	}
	if t.recycles && !t.loading && t.slab.partial[sizeClassFor(recordSize(layoutForValue(v), len(key)))] == 0 {
		t.sweepOverduePage()
	}
	f := uint32(hash)
	for {
		if t.index.reserveEntry(f) {
			if ref, ok := t.allocRecord(key, v, c); ok {
				t.index.insert(f, ref)
				rec := t.slab.slot(ref)
				rec[offFlags] = t.newRecordFlags(rec[offFlags])
				t.n++
				if t.count != nil {
					t.count(key, +1)
				}
				t.beforeWrite(ref, rec)
				return nil
			}
		}
		if !t.reclaimMemory(NoRef) {
			return ErrFull
		}
	}
}

// replaceValue replaces a record's value with one that has a different layout or object. The record stays in its
// slot if the new value fits.
func (t *Table) replaceValue(hash uint64, key []byte, ref Ref, v *limit.Value, c *limit.Change) error {
	if t.slab.pages[ref>>refBits].class < sizeClassFor(recordSize(layoutForValue(v), len(key))) {
		return t.moveToLargerSlot(hash, key, ref, v, c)
	}
	// The slot is large enough.
	for !t.acct.tryReserve(objectBytesNeeded(v, c)) {
		if !t.reclaimMemory(ref) {
			return ErrFull
		}
	}
	rec := t.slab.slot(ref)
	t.beforeWrite(ref, rec)
	t.setRecordLimit(rec, v.Limit)
	number := t.addObject(v, c)
	t.adjustPersistentCount(rec, -1)
	t.dropObject(rec)
	t.writeRecord(rec, limitIDOf(rec), number, key, v)
	t.slab.lowerMinExpiry(ref, v.Expiry())
	return nil
}

// moveToLargerSlot replaces a record whose slot is too small for v.
func (t *Table) moveToLargerSlot(hash uint64, key []byte, ref Ref, v *limit.Value, c *limit.Change) error {
	newRef, ok := t.allocRecord(key, v, c)
	for ; !ok; newRef, ok = t.allocRecord(key, v, c) {
		if !t.reclaimMemory(ref) {
			return ErrFull
		}
	}
	old := t.slab.slot(ref)
	t.beforeFree(old, false)
	rec := t.slab.slot(newRef)
	rec[offFlags] = t.newRecordFlags(rec[offFlags]) | old[offFlags]&flagPersisted
	t.beforeWrite(newRef, rec)
	t.index.replace(uint32(hash), ref, newRef)
	t.freeRecord(ref)
	return nil
}

// allocRecord allocates a slot and writes key and v to it. It returns false and changes nothing if the budget is
// used up.
func (t *Table) allocRecord(key []byte, v *limit.Value, c *limit.Change) (Ref, bool) {
	i, ok := t.limits.intern(v.Limit)
	if !ok {
		return NoRef, false
	}
	if object := objectBytesNeeded(v, c); t.acct.tryReserve(object) {
		if ref, ok := t.slab.alloc(sizeClassFor(recordSize(layoutForValue(v), len(key)))); ok {
			t.writeRecord(t.slab.slot(ref), i, t.addObject(v, c), key, v)
			t.slab.lowerMinExpiry(ref, v.Expiry())
			return ref, true
		}
		t.acct.release(object)
	}
	t.limits.release(i)
	return NoRef, false
}

// writeRecord writes a record except its flags.
func (t *Table) writeRecord(rec []byte, limitID, objectID uint32, key []byte, v *limit.Value) {
	binary.LittleEndian.PutUint16(rec, uint16(len(key)))
	rec[offKind] = uint8(layoutForValue(v))
	setLimitID(rec, limitID)
	if holdsObject(v.Kind) {
		setStateWord(rec, 0, int64(objectID))
		if t.loading && codec.IsSeries(v.Kind) {
			setDirtyTailLen(rec, 0)
		}
		writeBan(rec, v)
	} else {
		writeState(rec, v)
	}
	copy(rec[layoutForValue(v).keyOffset():], key)
	t.adjustPersistentCount(rec, +1)
}

// Delete removes a record. If tombstone is set and the record was drained, dumped or loaded, the next checkpoint
// reports the deletion. Pass false only if the deletion need not be persisted, for example because it was itself
// loaded from a checkpoint.
func (t *Table) Delete(hash uint64, ref Ref, tombstone bool) {
	if rec := t.slab.slot(ref); kindOf(rec) == limit.KindLeases {
		g := t.objectOf(rec).(*limit.Leases)
		live, _ := g.Live(t.now)
		t.ended += int64(g.Len() - live)
	}
	t.beforeFree(t.slab.slot(ref), tombstone)
	t.index.remove(uint32(hash), ref)
	t.n--
	if t.count != nil {
		t.count(keyOf(t.slab.slot(ref)), -1)
	}
	t.freeRecord(ref)
	t.deleted = max(t.deleted, t.now)
}

// LastDelete returns when a record was last removed, according to the times passed to SetNow and SweepPage.
func (t *Table) LastDelete() int64 { return t.deleted }

// freeRecord frees the memory of a record that is no longer in the index.
func (t *Table) freeRecord(ref Ref) {
	rec := t.slab.slot(ref)
	t.adjustPersistentCount(rec, -1)
	t.dropObject(rec)
	t.limits.release(limitIDOf(rec))
	t.slab.release(ref)
	t.pruneDirtyList()
}

// Load stores a value that was drained earlier, possibly by another process. The record is marked as persisted
// rather than dirty, and may exceed the budget. The table takes ownership of v's object. The only error is ErrKey.
func (t *Table) Load(hash uint64, key []byte, v *limit.Value) error {
	t.loading, t.acct.force = true, true
	err := t.Put(hash, key, t.Find(hash, key), v)
	t.loading, t.acct.force = false, false
	return err
}
