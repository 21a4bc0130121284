package codec

import (
	"encoding/binary"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
)

// A journal record holds the changes of one transaction: a list of entries, then the time of the latest decision (8
// bytes, little endian). Unlike a checkpoint, a record is not idempotent: it must be applied once, to the state
// left by the previous record.
//
// An entry is a Change (OpPut or OpDelete), or begins with one of the operations below. Numbers are unsigned
// varints, and byte strings are length-prefixed.
//
//	patch, create  database, key, kind, limit (A, B, C), and depending on the kind a limit.LogChange,
//	               a limit.LeaseChange, or limit.Change.Data
//	ban            database, key, the end of the ban
//	effects        the time of a write set, then the write set, which extends to the end of the entries
//
// The encoding has no version field, so the caller must store the version separately.
const (
	EntryPatch   Op = 0x40 // changes the key's object
	EntryCreate  Op = 0x41 // like EntryPatch, but starts from an empty object
	EntryBan     Op = 0x42 // changes only the ban of a key with an object
	EntryEffects Op = 0x43 // a write set
	EntryReset   Op = 0x44 // deletes all keys and clears the time of the latest decision
)

// Entry is a decoded entry. It shares the record's memory.
type Entry struct {
	Change               // for a patch, Value holds only Kind and Limit; for a ban, only Ban
	Patch   limit.Change // set for EntryPatch and EntryCreate
	Now     int64        // time of the write set in an EntryEffects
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

// AppendObjectChange appends the part of an EntryPatch or EntryCreate that follows the key.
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

// EndRecord completes a journal record by appending latest, the time of the keyspace's latest decision in unix ns.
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
	*e = Entry{Op: Op(r.readByte())}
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
		// A Redis value without content has no type, and would make the next checkpoint unreadable.
		lacksContent := e.Op == EntryCreate && e.Value.Kind == limit.KindData && len(e.Patch.Data) == 0
		r.bad = r.bad || lacksContent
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
	r.bad = r.bad || e.DB >= TotalDatabases || len(e.Key) == 0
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

// CanPatch checks that the entry's patch can be applied to o. Errors wrap ErrDamaged.
func (e *Entry) CanPatch(o limit.Object) error {
	g, ok := o.(*limit.Log)
	if !ok {
		if err := o.CanChange(&e.Patch); err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		return nil
	}
	// Log.CanChange cannot be used here. It supports only the changes in write sets, which never alter the cost of
	// an existing log entry.
	c := &e.Patch.Log
	end := g.Len() - c.Keep - c.Pop
	fits := end >= c.Drop && (c.Trim == 0 || (end > c.Drop && c.Trim < g.Between(end-1, end)))
	if left := g.Len() - c.Drop; fits && c.Cost > 0 && left > 0 {
		last, _ := g.At(g.Len() - 1)
		sum := g.Between(c.Drop, g.Len()) - g.Between(end, end+c.Pop) - c.Trim
		fits = (left-c.Pop < limit.MaxLogEntries || c.At <= last) && c.Cost <= limit.MaxLogSum-sum
	}
	if !fits {
		return fmt.Errorf("%w: cannot apply change %+v to a sliding log of %d entries", ErrDamaged, *c, g.Len())
	}
	return nil
}
