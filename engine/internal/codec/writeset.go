package codec

import (
	"encoding/binary"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
)

// A write set encodes the changes of a batch of decisions as a sequence of effects. Each written key appears once,
// with its final value. Applying the same write sets in order to the same state gives the same result on every
// node.
//
//	effect:  head (1 byte), [database (1 byte)], then, except for a flush:
//	         key length, key, and the operation's payload
//	head:    operation (low 4 bits) and flags:
//	         HeadDB     a database follows; otherwise the previous effect's is used (initially 0)
//	         HeadLimit  the limit is inline and gets the next index; otherwise its index is given
//	         HeadAnew   the stored value is discarded first
//	         HeadBan    the key is banned, and the payload begins with the ban's end − now
//	limit:   A, B, C (see limit.Params)
//	bucket, leak:  FullAt − now (signed), Rem
//	fixed:   window number − current window number (signed), Count
//	sliding: window as for fixed, Prev, Cur
//	log:     numbers of oldest and of newest entries to drop, number of new entries,
//	         and for each: time − now (signed), cost
//	value:   the output of limit.AppendValue, with no separate limit or ban
//	leases:  number of changes, and for each: ID length, ID, cost (0 releases the
//	         lease), and, if the cost is not 0, expiry − now
//	object:  kind (1 byte), number of changes, and for each: length, limit.Change.Data
//	policy:  in place of the key: a policy Op (1 byte) and its payload
//
// Numbers are unsigned varints unless marked as signed. now is the time of the decisions, and is not encoded. A
// bucket's effect takes about 10 bytes besides its key, and 9 more if its limit is new in the batch.
//
// The encoding has no version field, so the caller must store the version separately.
const (
	EffectDelete = 0
	EffectFlush  = 1
	EffectLog    = 2
	EffectPolicy = 3
	EffectLeases = 4
	EffectValue  = 5 // for kinds above KindLeases without an object
	EffectObject = 6 // for kinds above KindLeases with an object
	EffectPut    = 8 // the operation is EffectPut+kind, for kinds up to KindSliding

	HeadOp    = 0x0f
	HeadDB    = 0x10
	HeadLimit = 0x20
	HeadAnew  = 0x40
	HeadBan   = 0x80
)

// EffectWriter encodes a write set.
type EffectWriter struct {
	Dst    []byte
	Now    int64
	db     uint8
	Limits map[limit.Params]uint64
}

func (w *EffectWriter) Head(op, flags, db uint8, key []byte) {
	if db != w.db {
		flags |= HeadDB
	}
	w.Dst = append(w.Dst, op|flags)
	if db != w.db {
		w.Dst = append(w.Dst, db)
		w.db = db
	}
	if op != EffectFlush {
		w.Dst = binary.AppendUvarint(w.Dst, uint64(len(key)))
		w.Dst = append(w.Dst, key...)
	}
}

// internLimit returns the index of p in the write set. If p is new, it assigns the next index and returns false.
func (w *EffectWriter) internLimit(p limit.Params) (uint64, bool) {
	i, ok := w.Limits[p]
	if !ok {
		w.Limits[p] = uint64(len(w.Limits))
	}
	return i, ok
}

// Value writes an effect with a key's new value. For objects other than sliding logs, it writes encodedChanges,
// which must hold numChanges changes. If replace is set, the stored object is discarded before the changes are
// applied.
func (w *EffectWriter) Value(db uint8, key []byte, v *limit.Value, replace bool, numChanges int, encodedChanges []byte) {
	if v.Kind > limit.KindLeases && !v.Kind.HasObject() {
		w.Head(EffectValue, 0, db, key)
		w.Dst = limit.AppendValue(w.Dst, v)
		return
	}
	op, flags := EffectPut+uint8(v.Kind), uint8(0)
	switch {
	case v.Kind == limit.KindLog:
		op = EffectLog
	case v.Kind == limit.KindLeases:
		op = EffectLeases
	case v.Kind.HasObject():
		op = EffectObject
	}
	if op < EffectPut && replace {
		flags = HeadAnew
	}
	if v.Ban > 0 {
		flags |= HeadBan
	}
	i, ok := w.internLimit(v.Limit)
	if !ok {
		flags |= HeadLimit
	}
	w.Head(op, flags, db, key)
	if v.Ban > 0 {
		w.writeUvarint(v.Ban - w.Now)
	}
	if ok {
		w.writeUvarint(int64(i))
	} else {
		w.writeUvarint(v.Limit.A)
		w.writeUvarint(v.Limit.B)
		w.writeUvarint(v.Limit.C)
	}
	switch v.Kind {
	case limit.KindBucket, limit.KindLeak:
		w.writeVarint(v.W[0] - w.Now)
		w.writeUvarint(v.W[1])
	case limit.KindFixed:
		w.writeVarint(v.W[0]/v.Limit.C - w.Now/v.Limit.C)
		w.writeUvarint(v.W[1])
	case limit.KindSliding:
		w.writeVarint(v.W[0]/v.Limit.C - w.Now/v.Limit.C)
		w.writeUvarint(v.W[1])
		w.writeUvarint(v.W[2])
	case limit.KindLog:
		g := v.Log()
		drop, pop, kept := g.Changed()
		w.writeUvarint(int64(drop))
		w.writeUvarint(int64(pop))
		w.writeUvarint(int64(g.Len() - kept))
		for i := kept; i < g.Len(); i++ {
			at, cost := g.At(i)
			w.writeVarint(at - w.Now)
			w.writeUvarint(cost)
		}
	default:
		if op == EffectObject {
			w.Dst = append(w.Dst, byte(v.Kind))
		}
		w.writeUvarint(int64(numChanges))
		w.Dst = append(w.Dst, encodedChanges...)
	}
}

// AppendChange encodes a change to an object of KindLeases or a higher kind. An empty change appends nothing.
func AppendChange(dst []byte, k limit.Kind, c *limit.Change, now int64) []byte {
	if k != limit.KindLeases {
		if len(c.Data) == 0 {
			return dst
		}
		return append(binary.AppendUvarint(dst, uint64(len(c.Data))), c.Data...)
	}
	l := &c.Lease
	if len(l.ID) == 0 {
		return dst
	}
	dst = append(binary.AppendUvarint(dst, uint64(len(l.ID))), l.ID...)
	dst = binary.AppendUvarint(dst, uint64(l.Cost))
	if l.Cost > 0 {
		dst = binary.AppendUvarint(dst, uint64(l.Expiry-now))
	}
	return dst
}

func (w *EffectWriter) writeUvarint(x int64) { w.Dst = binary.AppendUvarint(w.Dst, uint64(x)) }
func (w *EffectWriter) writeVarint(x int64)  { w.Dst = binary.AppendVarint(w.Dst, x) }

// RawEffect is one decoded entry of a write set.
type RawEffect struct {
	Op   uint8
	Db   uint8
	Key  []byte
	Anew bool
	V    limit.Value // the new value; for an object, only Kind, Limit and Ban are set

	Drop, Pop int    // for a sliding log: how many of its oldest (Drop) and newest (Pop) entries to remove
	Changes   []byte // the changes to an object, still encoded
	Count     int    // number of changes in Changes

	Found  limit.Value   // the key's previous value; a local variable would escape to the heap
	Change *limit.Change // scratch space for one change, allocated on first use
}

// EffectReader decodes a write set. Its read methods set bad if the input is truncated or out of range.
type EffectReader struct {
	B      []byte
	Now    int64
	db     uint8
	limits []limit.Params
	bad    bool
}

// More reports whether any input is left.
func (r *EffectReader) More() bool { return len(r.B) > 0 }

func (r *EffectReader) readByte() uint8 {
	if len(r.B) == 0 {
		r.bad = true
		return 0
	}
	c := r.B[0]
	r.B = r.B[1:]
	return c
}

func (r *EffectReader) readUvarint() int64 {
	x, n := binary.Uvarint(r.B)
	if n <= 0 || x > 1<<63-1 {
		r.bad, r.B = true, nil
		return 0
	}
	r.B = r.B[n:]
	return int64(x)
}

// readRelative reads a signed delta and returns base plus the delta. A negative result is invalid.
func (r *EffectReader) readRelative(base int64) int64 {
	d, n := binary.Varint(r.B)
	x := base + d
	if n <= 0 || x < 0 { // also catches overflow, which makes the sum negative
		r.bad, r.B = true, nil
		return 0
	}
	r.B = r.B[n:]
	return x
}

// readExpiry reads an expiry time that is encoded relative to r.Now.
func (r *EffectReader) readExpiry() int64 {
	if d := r.readUvarint(); d <= limit.MaxBan-r.Now {
		return r.Now + d
	}
	r.bad = true
	return 0
}

func (r *EffectReader) readLimit(inline bool) limit.Params {
	if !inline {
		if i := r.readUvarint(); i < int64(len(r.limits)) && !r.bad {
			return r.limits[i]
		}
		r.bad = true
		return limit.Params{}
	}
	p := limit.Params{A: r.readUvarint(), B: r.readUvarint(), C: r.readUvarint()}
	r.limits = append(r.limits, p)
	return p
}

// readWindowStart reads a window number, relative to the current window, and returns the window's start time.
func (r *EffectReader) readWindowStart(period int64) int64 {
	if period < 1 {
		r.bad = true
		return 0
	}
	n := r.readRelative(r.Now / period)
	if n > limit.MaxTime/period {
		r.bad = true
		return 0
	}
	return n * period
}

// Next decodes the next effect. ok is false at the end. An error wraps ErrDamaged, or ErrVersion for an unknown
// value kind.
func (r *EffectReader) Next(e *RawEffect) (ok bool, err error) {
	if len(r.B) == 0 {
		return false, nil
	}
	head := r.readByte()
	*e = RawEffect{Op: head & HeadOp, Anew: head&HeadAnew != 0, Change: e.Change}
	object := e.Op == EffectLog || e.Op == EffectLeases || e.Op == EffectObject
	if (e.Anew && !object) || (head&(HeadBan|HeadLimit) != 0 && !object && e.Op < EffectPut) {
		return false, fmt.Errorf("%w: invalid flags for operation %d", ErrDamaged, e.Op)
	}
	if head&HeadDB != 0 {
		r.db = r.readByte()
		if r.db >= TotalDatabases {
			return false, fmt.Errorf("%w: database %d is out of range", ErrDamaged, r.db)
		}
	}
	e.Db = r.db
	if e.Op != EffectFlush {
		n := r.readUvarint()
		if n < 1 || n > int64(len(r.B)) || (n > MaxKey && (e.Op != EffectPolicy || n > 1+int64(Op(r.B[0]).maxKeyLen()))) {
			return false, fmt.Errorf("%w: invalid key length %d", ErrDamaged, n)
		}
		e.Key, r.B = r.B[:n], r.B[n:]
	}
	switch e.Op {
	case EffectDelete, EffectFlush, EffectPolicy:
		if r.bad {
			return false, errEffect
		}
		return true, nil
	case EffectValue:
		v, rest, err := limit.DecodeValue(r.B)
		if err != nil {
			return false, corruptValueError(err)
		}
		e.V, r.B = v, rest
		return true, nil
	}
	if head&HeadBan != 0 {
		e.V.Ban = r.readExpiry()
		if e.V.Ban <= r.Now {
			return false, fmt.Errorf("%w: the write set contains a ban that has already expired", ErrDamaged)
		}
	}
	e.V.Limit = r.readLimit(head&HeadLimit != 0)
	switch e.Op {
	case EffectPut + uint8(limit.KindBucket), EffectPut + uint8(limit.KindLeak):
		e.V.W[0], e.V.W[1] = r.readRelative(r.Now), r.readUvarint()
	case EffectPut + uint8(limit.KindFixed):
		e.V.W[0], e.V.W[1] = r.readWindowStart(e.V.Limit.C), r.readUvarint()
	case EffectPut + uint8(limit.KindSliding):
		e.V.W[0], e.V.W[1], e.V.W[2] = r.readWindowStart(e.V.Limit.C), r.readUvarint(), r.readUvarint()
	case EffectLog, EffectLeases, EffectObject:
		return r.readObjectEffect(e)
	default:
		return false, fmt.Errorf("%w: unknown operation %d", ErrDamaged, e.Op)
	}
	if r.bad {
		return false, errEffect
	}
	e.V.Kind = limit.Kind(e.Op - EffectPut)
	if err := e.V.Valid(); err != nil {
		return false, corruptValueError(err)
	}
	return true, nil
}

var errEffect = fmt.Errorf("%w: a write set entry is truncated, or has a number out of range", ErrDamaged)

// readObjectEffect decodes the rest of an effect on an object, and validates it as far as is possible without the
// object.
func (r *EffectReader) readObjectEffect(e *RawEffect) (ok bool, err error) {
	switch e.Op {
	case EffectLog:
		e.V.Kind = limit.KindLog
		drop, pop := r.readUvarint(), r.readUvarint()
		if drop > limit.MaxLogEntries || pop > limit.MaxLogEntries {
			r.bad = true
		}
		e.Drop, e.Pop = int(drop), int(pop)
	case EffectLeases:
		e.V.Kind = limit.KindLeases
	default:
		e.V.Kind = limit.Kind(r.readByte())
		if e.V.Kind <= limit.KindLeases {
			r.bad = true
		} else if !e.V.Kind.HasObject() {
			return false, fmt.Errorf("unknown value kind %d: %w", e.V.Kind, ErrVersion)
		}
	}
	count := r.readUvarint()
	if r.bad {
		return false, errEffect
	}
	if err := e.V.Valid(); err != nil { // e.V has no object yet, so this validates the limit
		return false, corruptValueError(err)
	}
	begin := r.B
	for range count {
		r.Change(e.V.Kind)
		if r.bad {
			return false, errEffect
		}
	}
	e.Changes, e.Count = begin[:len(begin)-len(r.B)], int(count)
	return true, nil
}

// Change decodes a change to an object.
func (r *EffectReader) Change(k limit.Kind) (c limit.Change) {
	switch k {
	case limit.KindLog:
		c.Log.At, c.Log.Cost = r.readRelative(r.Now), r.readUvarint()
		r.bad = r.bad || c.Log.At > limit.MaxTime || c.Log.Cost < 1
	case limit.KindLeases:
		c.Lease = r.readLeaseChange()
	default:
		n := r.readUvarint()
		if r.bad || n < 1 || n > int64(len(r.B)) {
			r.bad = true
			return c
		}
		c.Data, r.B = r.B[:n], r.B[n:]
	}
	return c
}

func (r *EffectReader) readLeaseChange() limit.LeaseChange {
	c := limit.LeaseChange{Now: r.Now}
	n := r.readUvarint()
	if r.bad || n < 1 || n > limit.MaxLeaseID || n > int64(len(r.B)) {
		r.bad = true
		return c
	}
	c.ID, r.B = r.B[:n], r.B[n:]
	c.Cost = r.readUvarint()
	if c.Cost > limit.MaxUnits {
		r.bad = true
	}
	if c.Cost > 0 {
		c.Expiry = r.readExpiry()
		if c.Expiry <= r.Now {
			r.bad = true
		}
	}
	return c
}

// ErrApplied returns the error for a write set whose time is out of range.
func ErrApplied(now int64) error {
	return fmt.Errorf("%w: write set time %d must be between 0 and %d", ErrDamaged, now, limit.MaxTime)
}
