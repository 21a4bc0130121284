package table

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/limit"
)

// A record in its slot, little-endian:
//
//	0  uint16  length of the key
//	2  uint8   limit.Kind, and layoutBanned; 0: the slot is free
//	3  uint8   flags
//	4  uint32  number of its limit in the table's limits
//	8  state   1 to 3 words of 8 bytes, by kind; where it is an object, the
//	           number of that, as a uint32 (for the other half see offTail)
//	…  ban     one word, with layoutBanned only: until when, unix ns
//	…  key
const (
	offKind     = 2
	offFlags    = 3
	offLimit    = 4
	headerBytes = 8
)

// recordLayout is the byte at offKind. A banned key has one more word, so that all others pay nothing for bans.
// Decisions in place need not check for a ban, because the byte then differs from their kind.
type recordLayout uint8

const layoutBanned recordLayout = limit.MaxKind + 1

// kindOverage is the kind of a record whose calendar window has a second word, so that all others pay nothing for that.
// Package limit keeps the number free.
const kindOverage limit.Kind = 15

// extraWords is how many words of state a kind has, besides the one that all have.
var extraWords = [limit.MaxKind + 1]uint8{
	limit.KindBucket:  1,
	limit.KindLeak:    1,
	limit.KindFixed:   1,
	limit.KindSliding: 2,
	limit.KindReceipt: 2,
	kindOverage:       1,
	limit.KindNumber:  1,
	limit.KindData:    1, // unused, but a record that becomes a number, or stops being one, need not move
	limit.KindLoans:   1, // likewise, for a bucket whose last loan ends while the memory is full
}

// layoutForValue returns the shape of a record with v.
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

// keyOf returns the key, in the memory of the page.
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
	v.Limit = *t.limits.at(limitIDOf(rec))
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

// writeState puts the words of v into a record of its shape that has no object.
func writeState(rec []byte, v *limit.Value) {
	for i := range 1 + extraWords[kindOf(rec)] {
		setStateWord(rec, int(i), v.W[i])
	}
	writeBan(rec, v)
}

// writeBan puts the ban into a record with the shape of v.
func writeBan(rec []byte, v *limit.Value) {
	if v.Ban > 0 {
		setStateWord(rec, 1+int(extraWords[kindOf(rec)]), v.Ban)
	}
}
