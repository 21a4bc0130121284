package codec

import (
	"encoding/binary"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
)

// A journal record is what one transaction has changed: entries, then the latest time (8 bytes, little endian).
// Unlike a checkpoint it is not idempotent: it applies once, to the state that the record before it has left.
//
// An entry is a Change (OpPut or OpDelete), or begins with one of the operations below. Numbers are unsigned
// varints, and byte strings follow their length.
//
//	patch, create  database, key, kind, limit (A, B, C), and by kind the fields of a limit.LogChange, those of a
//	               limit.LeaseChange, or the Data of a limit.Change
//	ban            database, key, the end of the ban
//	effects        their time, and effects up to the end of the entries
//
// The bytes contain no version. Whoever stores them must store it too.
const (
	EntryPatch   Op = 0x40 // changes the key's object
	EntryCreate  Op = 0x41 // the same, starting from an empty object
	EntryBan     Op = 0x42 // changes only the ban of a key with an object
	EntryEffects Op = 0x43 // a write set
	EntryReset   Op = 0x44 // there are no keys, and no latest time
)

// Entry is a decoded entry. It shares the record's memory.
type Entry struct {
	Change               // of a patch, Value has kind and limit; of a ban, the ban
	Patch   limit.Change // of EntryPatch and EntryCreate
	Now     int64        // of EntryEffects
	Effects []byte
}

func appendNumbers(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// AppendPatchEntry appends an EntryPatch or EntryCreate.
func AppendPatchEntry(dst []byte, op Op, db uint8, key []byte, k limit.Kind, p limit.Params, c *limit.Change) []byte {
	return AppendObjectChange(AppendHead(dst, op, db, key), k, p, c)
}

// AppendObjectChange appends what follows the key in such an entry.
func AppendObjectChange(dst []byte, k limit.Kind, p limit.Params, c *limit.Change) []byte {
	dst = appendNumbers(append(dst, byte(k)), p.A, p.B, p.C)
	switch k {
	case limit.KindLog:
		l := &c.Log
		return appendNumbers(dst, int64(l.Drop), int64(l.Keep), int64(l.Pop), l.Trim, l.At, l.Cost)
	case limit.KindLeases:
		l := &c.Lease
		return append(appendNumbers(dst, l.Now, l.Cost, l.Expiry, int64(len(l.ID))), l.ID...)
	}
	return append(appendNumbers(dst, int64(len(c.Data))), c.Data...)
}

// AppendBanEntry appends an EntryBan.
func AppendBanEntry(dst []byte, db uint8, key []byte, until int64) []byte {
	return appendNumbers(AppendHead(dst, EntryBan, db, key), until)
}

// BeginEffectsEntry appends the start of an EntryEffects, which must be the record's last.
func BeginEffectsEntry(dst []byte, now int64) []byte {
	return appendNumbers(append(dst, byte(EntryEffects)), now)
}

// EndRecord makes entries a record.
func EndRecord(entries []byte, latest int64) []byte {
	return binary.LittleEndian.AppendUint64(entries, uint64(latest))
}

var errRecord = fmt.Errorf("%w: a journal record is truncated, or a number is out of range", ErrDamaged)

// SplitRecord undoes EndRecord.
func SplitRecord(record []byte) (entries []byte, latest int64, err error) {
	n := len(record) - 8
	if n < 0 || binary.LittleEndian.Uint64(record[n:]) > uint64(limit.MaxTime) {
		return nil, 0, errRecord
	}
	return record[:n], int64(binary.LittleEndian.Uint64(record[n:])), nil
}

// DecodeEntry reads the entry at the front of b into e. Errors wrap ErrDamaged or ErrVersion.
func DecodeEntry(b []byte, e *Entry) (rest []byte, err error) {
	r := EffectReader{B: b}
	*e = Entry{Change: Change{Op: Op(r.readByte())}}
	switch e.Op {
	case OpPut, OpDelete:
		return decodeChange(b, &e.Change)
	case EntryReset:
	case EntryEffects:
		e.Now = r.readUintUpTo(limit.MaxTime)
		e.Effects, r.B = r.B, nil
	case EntryBan:
		r.readEntryKey(e)
		e.Value.Ban = r.readUintUpTo(limit.MaxBan)
	case EntryPatch, EntryCreate:
		r.readEntryKey(e)
		r.readEntryPatch(e)
	default:
		return nil, fmt.Errorf("%w: unknown operation %d", ErrDamaged, e.Op)
	}
	if r.bad {
		return nil, errRecord
	}
	return r.B, nil
}

func (r *EffectReader) readUintUpTo(maxValue int64) int64 {
	n := r.readUvarint()
	r.bad = r.bad || n > maxValue
	return n
}

func (r *EffectReader) readLengthPrefixed(maxLen int) (b []byte) {
	n := r.readUintUpTo(int64(maxLen))
	r.bad = r.bad || n > int64(len(r.B))
	if !r.bad {
		b, r.B = r.B[:n], r.B[n:]
	}
	return b
}

func (r *EffectReader) readEntryKey(e *Entry) {
	e.DB, e.Key = r.readByte(), r.readLengthPrefixed(MaxKey)
	r.bad = r.bad || e.DB >= Spaces || len(e.Key) == 0
}

func (r *EffectReader) readEntryPatch(e *Entry) {
	v := &e.Value
	v.Kind, v.Limit = limit.Kind(r.readByte()), limit.Params{A: r.readUvarint(), B: r.readUvarint(), C: r.readUvarint()}
	entries := func() int { return int(r.readUintUpTo(limit.MaxLogEntries)) }
	switch {
	case v.Kind > limit.MaxKind || !v.Kind.HasObject() || v.Valid() != nil:
		r.bad = true
	case v.Kind == limit.KindLog:
		e.Patch.Log = limit.LogChange{Drop: entries(), Keep: entries(), Pop: entries(), Trim: r.readUvarint(), At: r.readUintUpTo(limit.MaxTime), Cost: r.readUintUpTo(limit.MaxLogSum)}
	case v.Kind == limit.KindLeases:
		e.Patch.Lease = limit.LeaseChange{Now: r.readUintUpTo(limit.MaxTime), Cost: r.readUvarint(), Expiry: r.readUvarint(), ID: r.readLengthPrefixed(limit.MaxLeaseID)}
	default:
		e.Patch.Data = r.readLengthPrefixed(len(r.B))
	}
}

// CanPatch checks that the entry's patch fits o. The error wraps ErrDamaged.
func (e *Entry) CanPatch(o limit.Object) error {
	g, ok := o.(*limit.Log)
	if !ok {
		if err := o.CanChange(&e.Patch); err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		return nil
	}
	// Log.CanChange knows only the changes of write sets, which neither trim an entry nor add to one.
	c := &e.Patch.Log
	end := g.Len() - c.Keep - c.Pop
	fits := end >= c.Drop && (c.Trim == 0 || (end > c.Drop && c.Trim < g.Between(end-1, end)))
	if left := g.Len() - c.Drop; fits && c.Cost > 0 && left > 0 {
		last, _ := g.At(g.Len() - 1)
		sum := g.Between(c.Drop, g.Len()) - g.Between(end, end+c.Pop) - c.Trim
		fits = (left-c.Pop < limit.MaxLogEntries || c.At <= last) && c.Cost <= limit.MaxLogSum-sum
	}
	if !fits {
		return fmt.Errorf("%w: the change %+v to a log of %d entries", ErrDamaged, *c, g.Len())
	}
	return nil
}
