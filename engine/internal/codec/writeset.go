package codec

import (
	"encoding/binary"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Effects are the changes of a batch of decisions as bytes: the new value of each written key, once, however
// often it was decided on. Applied in the same order to the same state, they give the same state everywhere.
//
//	effect:  head (1 byte), [database (1 byte)], then for all but flush:
//	         length of the key, key, and what the operation needs
//	head:    operation (low 4 bits); HeadDB: a database follows, else it is the
//	         one of the effect before (0 at first); HeadLimit: the limit follows
//	         and gets the next number, else a number follows; HeadAnew: what is
//	         stored is forgotten first; HeadBan: the key is banned, and the end of
//	         that − now comes first
//	limit:   A, B, C (see limit.Params)
//	bucket, leak:  FullAt − now (signed), Rem
//	fixed:   number of the window − that of now (signed), Count
//	sliding: the same, Prev, Cur
//	log:     oldest entries to drop, newest to drop, how many follow, and for
//	         each: time − now (signed), cost
//	value:   all of it as limit.AppendValue writes it, in place of limit and ban
//	leases:  how many changes follow, and for each: length of the id, id, cost (0: it
//	         is released), and but for those when it runs out − now
//	object:  kind (1 byte), how many changes follow, and for each: its length, and what
//	         limit.Change has as Data
//	policy:  in place of the key: an Op of policies (1 byte) and what belongs to it
//
// Numbers are unsigned varints, unless it says otherwise. now is the time of the decisions, which the bytes
// do not contain. The effect of a bucket takes some 10 bytes besides its key, and 9 more if its limit is new
// in the batch.
//
// The bytes contain no version. Whoever stores them must store it too.
const (
	EffectDelete = 0
	EffectFlush  = 1
	EffectLog    = 2
	EffectPolicy = 3
	EffectLeases = 4
	EffectValue  = 5 // of any kind above KindLeases that has no object
	EffectObject = 6 // of any kind above KindLeases that has one
	EffectPut    = 8 // + kind, up to KindSliding

	HeadOp    = 0x0f
	HeadDB    = 0x10
	HeadLimit = 0x20
	HeadAnew  = 0x40
	HeadBan   = 0x80
)

// EffectWriter encodes effects.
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

// internLimit returns the number of a limit. If it has none yet, it gets one, and the result is false.
func (w *EffectWriter) internLimit(p limit.Params) (uint64, bool) {
	i, ok := w.Limits[p]
	if !ok {
		w.Limits[p] = uint64(len(w.Limits))
	}
	return i, ok
}

// Value writes the value that a key holds now. For an object, these are its changes, encoded as done. anew
// says that the old value is forgotten first.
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

// AppendChange encodes a change to leases, or to an object of a kind above them. If there is no change, it
// writes nothing.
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

// RawEffect is one decoded effect.
type RawEffect struct {
	Op   uint8
	Db   uint8
	Key  []byte
	Anew bool
	V    limit.Value // of a put; for an object only kind, limit and ban

	Drop, Pop int    // entries of a log
	Changes   []byte // of an object, still encoded
	Count     int    // how many changes these are

	Found  limit.Value   // the value before; it is here because on a stack it would be allocated
	Change *limit.Change // memory for one change, made for the first one
}

// EffectReader decodes effects. bad says that something was missing.
type EffectReader struct {
	B      []byte
	Now    int64
	db     uint8
	limits []limit.Params
	bad    bool
}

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

// readRelative returns a number that is given as its distance from another, 0 or more.
func (r *EffectReader) readRelative(base int64) int64 {
	d, n := binary.Varint(r.B)
	x := base + d
	if n <= 0 || x < 0 { // a sum that is too large is negative too
		r.bad, r.B = true, nil
		return 0
	}
	r.B = r.B[n:]
	return x
}

// readExpiry returns when something expires, given as its distance from now.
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

// readWindowStart returns the start of a window, given by its number.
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

// Next decodes the next effect. ok is false at the end. An error wraps ErrDamaged.
func (r *EffectReader) Next(e *RawEffect) (ok bool, err error) {
	if len(r.B) == 0 {
		return false, nil
	}
	head := r.readByte()
	*e = RawEffect{Op: head & HeadOp, Anew: head&HeadAnew != 0, Change: e.Change}
	object := e.Op == EffectLog || e.Op == EffectLeases || e.Op == EffectObject
	if (e.Anew && !object) || (head&(HeadBan|HeadLimit) != 0 && !object && e.Op < EffectPut) {
		return false, fmt.Errorf("%w: unknown flags of operation %d", ErrDamaged, e.Op)
	}
	if head&HeadDB != 0 {
		r.db = r.readByte()
		if r.db >= Spaces {
			return false, fmt.Errorf("%w: database %d", ErrDamaged, r.db)
		}
	}
	e.Db = r.db
	if e.Op != EffectFlush {
		n := r.readUvarint()
		if n < 1 || n > int64(len(r.B)) || (n > MaxKey && (e.Op != EffectPolicy || n > 1+int64(Op(r.B[0]).maxKeyLen()))) {
			return false, fmt.Errorf("%w: the length of a key", ErrDamaged)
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
			return false, fmt.Errorf("%w: a ban that is over", ErrDamaged)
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

var errEffect = fmt.Errorf("%w: an effect is cut short, or a number is too large", ErrDamaged)

// readObjectEffect decodes the rest of an effect on an object, and checks what it can without the object.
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
			return false, fmt.Errorf("a value of kind %d, which is unknown: %w", e.V.Kind, ErrVersion)
		}
	}
	count := r.readUvarint()
	if r.bad {
		return false, errEffect
	}
	if err := e.V.Valid(); err != nil { // it has its limit only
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

// readLeaseChange decodes a change of a lease.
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

// Effect is one effect as VisitEffects shows it.
type Effect struct {
	// Change says what happens to which key. If it has an Object, the Value has only kind, limit and ban, and
	// the fields below say what happens to the object.
	Change

	Anew      bool // the old value is forgotten first
	Drop, Pop int  // how many of the oldest and newest entries of a log are removed
	Added     int  // how many entries follow them; for others, how many changes there are
}

// VisitEffects decodes the effects that an Overlay at time now, unix ns, has encoded. It calls f with them in
// order, until f returns an error, which it returns. It is for tools and tests. f must not keep the Effect or
// its Key. The error for damaged bytes wraps ErrDamaged.
func VisitEffects(now int64, effects []byte, f func(*Effect) error) error {
	if now < 0 || now > limit.MaxTime {
		return ErrApplied(now)
	}
	r := EffectReader{B: effects, Now: now}
	var e RawEffect
	for {
		ok, err := r.Next(&e)
		if !ok {
			return err
		}
		effect := Effect{Anew: e.Anew, Drop: e.Drop, Pop: e.Pop, Added: e.Count}
		effect.Change = Change{Op: OpPut, DB: e.Db, Key: e.Key, Value: e.V}
		switch e.Op {
		case EffectFlush:
			effect.Op = OpFlushDB
		case EffectDelete:
			effect.Op = OpDelete
		case EffectPolicy:
			effect.Op, effect.Key = Op(e.Key[0]), e.Key[1:]
			if err := ChangePolicies(new(policy.Set).Edit(), effect.Op, effect.Key); err != nil {
				return err
			}
		}
		if err := f(&effect); err != nil {
			return err
		}
	}
}

// ErrApplied is the error for a time that no overlay can have.
func ErrApplied(now int64) error {
	return fmt.Errorf("%w: effects of time %d: it must be within 0 and %d", ErrDamaged, now, limit.MaxTime)
}
