package table

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/limit"
)

// The layout of a record in its slot, little-endian:
//
//	0  uint16  length of the key
//	2  uint8   limit.Kind, and the layoutBanned bit; 0 if the slot is free
//	3  uint8   flags
//	4  uint32  ID of the record's limit in Table.limits
//	8  state   1 to 3 words of 8 bytes, depending on the kind; for an object, its
//	           index in Table.objects as a uint32 (for the other half see offTail)
//	…  ban     one word, only with layoutBanned: the end of the ban, unix ns
//	…  key
const (
	offKind     = 2
	offFlags    = 3
	offLimit    = 4
	headerBytes = 8
)

// recordLayout is the byte at offKind: the kind plus the layoutBanned bit. Only records with that bit have the
// extra word for limit.Value.Ban. The in-place fast paths need no separate ban check, because a banned record's
// byte does not equal the kind that they expect.
type recordLayout uint8

const layoutBanned recordLayout = limit.MaxKind + 1

// kindOverage is the stored kind of a calendar counter that has a second word for its overage, so that other
// calendar counters need only one word. Package limit reserves this number.
const kindOverage limit.Kind = 15

// extraWords is the number of state words of each kind, beyond the first.
var extraWords = [limit.MaxKind + 1]uint8{
	limit.KindBucket:  1,
	limit.KindLeak:    1,
	limit.KindFixed:   1,
	limit.KindSliding: 2,
	limit.KindReceipt: 2,
	kindOverage:       1,
	limit.KindNumber:  1,
	limit.KindData:    1, // padding, so that a record can change to or from KindNumber in place
	limit.KindLoans:   1, // padding, so that a bucket whose last loan ends is converted in place even if memory is full
}

// layoutForValue returns the layout of a record that holds v.
func layoutForValue(v *limit.Value) recordLayout {
	s := recordLayout(v.Kind)
	if v.Kind == limit.KindCalendar && v.W[1] != 0 {
		s = recordLayout(kindOverage)
	}
	if v.Ban > 0 {
		s |= layoutBanned
	}
	return s
}

func (s recordLayout) kind() limit.Kind { return limit.Kind(s &^ layoutBanned) }

// keyOffset returns where the key of a record begins.
func (s recordLayout) keyOffset() int {
	return headerBytes + 8*int(1+extraWords[s&^layoutBanned]+uint8(s/layoutBanned))
}

func recordSize(s recordLayout, keyLen int) int { return s.keyOffset() + keyLen }

func layoutOfRecord(rec []byte) recordLayout { return recordLayout(rec[offKind]) }

func kindOf(rec []byte) limit.Kind { return layoutOfRecord(rec).kind() }

func limitIDOf(rec []byte) uint32 { return binary.LittleEndian.Uint32(rec[offLimit:]) }

func setLimitID(rec []byte, i uint32) { binary.LittleEndian.PutUint32(rec[offLimit:], i) }

func stateWord(rec []byte, i int) int64 {
	return int64(binary.LittleEndian.Uint64(rec[headerBytes+8*i:]))
}

func setStateWord(rec []byte, i int, w int64) {
	binary.LittleEndian.PutUint64(rec[headerBytes+8*i:], uint64(w))
}

// keyOf returns the record's key, which aliases the page.
func keyOf(rec []byte) []byte {
	at := layoutOfRecord(rec).keyOffset()
	return rec[at : at+int(binary.LittleEndian.Uint16(rec))]
}

// banExpiryOf returns the end of the last ban of a record, or 0.
func banExpiryOf(rec []byte) int64 {
	if s := layoutOfRecord(rec); s&layoutBanned != 0 {
		return stateWord(rec, 1+int(extraWords[s&^layoutBanned]))
	}
	return 0
}

// readValue fills v with the value of a record.
func (t *Table) readValue(rec []byte, v *limit.Value) {
	v.Kind = kindOf(rec)
	v.Limit = *t.limits.limitAt(limitIDOf(rec))
	v.Object = nil
	v.Ban = banExpiryOf(rec)
	if holdsObject(v.Kind) {
		v.W, v.Object = [3]int64{}, t.objectOf(rec)
		return
	}
	switch extraWords[v.Kind&limit.MaxKind] {
	case 2:
		v.W = [3]int64{stateWord(rec, 0), stateWord(rec, 1), stateWord(rec, 2)}
	case 1:
		v.W = [3]int64{stateWord(rec, 0), stateWord(rec, 1), 0}
		if v.Kind == kindOverage {
			v.Kind = limit.KindCalendar
		}
	default:
		v.W = [3]int64{stateWord(rec, 0), 0, 0}
	}
}

// writeState writes v's state words and ban to rec. rec must have v's layout, and the kind must have no object.
func writeState(rec []byte, v *limit.Value) {
	for i := range 1 + extraWords[kindOf(rec)] {
		setStateWord(rec, int(i), v.W[i])
	}
	writeBan(rec, v)
}

// writeBan writes v's ban, if any, to rec, which must have v's layout.
func writeBan(rec []byte, v *limit.Value) {
	if v.Ban > 0 {
		setStateWord(rec, 1+int(extraWords[kindOf(rec)]), v.Ban)
	}
}
