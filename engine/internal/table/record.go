package table

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/limit"
)

// A record in its slot, little-endian:
//
//	0  uint16  length of the key
//	2  uint8   limit.Kind, and shapeBanned; 0: the slot is free
//	3  uint8   flags
//	4  uint32  number of its limit in the table's limits
//	8  state   1 to 3 words of 8 bytes, by kind; where it is an object, the
//	           number of that, as a uint32 (for the other half see offTail)
//	…  ban     one word, with shapeBanned only: until when, unix ns
//	…  key
const (
	offKind     = 2
	offFlags    = 3
	offLimit    = 4
	headerBytes = 8
)

// shape is the byte at offKind. A banned key has one more word, so that all others pay nothing for bans.
// Decisions in place need not check for a ban, because the byte then differs from their kind.
type shape uint8

const shapeBanned shape = limit.MaxKind + 1

// kindOverage is the kind of a record whose calendar window has a second word, so that all others pay nothing for that.
// Package limit keeps the number free.
const kindOverage limit.Kind = 15

// moreWords is how many words of state a kind has, besides the one that all have.
var moreWords = [limit.MaxKind + 1]uint8{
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

// shapeOf returns the shape of a record with v.
func shapeOf(v *limit.Value) shape {
	s := shape(v.Kind)
	if v.Kind == limit.KindCalendar && v.W[1] != 0 {
		s = shape(kindOverage)
	}
	if v.Ban > 0 {
		s |= shapeBanned
	}
	return s
}

func (s shape) kind() limit.Kind { return limit.Kind(s &^ shapeBanned) }

// keyAt returns where the key of a record begins.
func (s shape) keyAt() int {
	return headerBytes + 8*int(1+moreWords[s&^shapeBanned]+uint8(s/shapeBanned))
}

func recordSize(s shape, key int) int { return s.keyAt() + key }

func shapeIn(rec []byte) shape { return shape(rec[offKind]) }

func kindOf(rec []byte) limit.Kind { return shapeIn(rec).kind() }

func limitOf(rec []byte) uint32 { return binary.LittleEndian.Uint32(rec[offLimit:]) }

func setLimit(rec []byte, i uint32) { binary.LittleEndian.PutUint32(rec[offLimit:], i) }

func word(rec []byte, i int) int64 {
	return int64(binary.LittleEndian.Uint64(rec[headerBytes+8*i:]))
}

func setWord(rec []byte, i int, w int64) {
	binary.LittleEndian.PutUint64(rec[headerBytes+8*i:], uint64(w))
}

// keyOf returns the key, in the memory of the page.
func keyOf(rec []byte) []byte {
	at := shapeIn(rec).keyAt()
	return rec[at : at+int(binary.LittleEndian.Uint16(rec))]
}

// banOf returns the end of the last ban of a record, or 0.
func banOf(rec []byte) int64 {
	if s := shapeIn(rec); s&shapeBanned != 0 {
		return word(rec, 1+int(moreWords[s&^shapeBanned]))
	}
	return 0
}

// read fills v with the value of a record.
func (t *Table) read(rec []byte, v *limit.Value) {
	v.Kind = kindOf(rec)
	v.Limit = *t.limits.at(limitOf(rec))
	v.Object = nil
	v.Ban = banOf(rec)
	if holdsObject(v.Kind) {
		v.W, v.Object = [3]int64{}, t.objectOf(rec)
		return
	}
	switch moreWords[v.Kind&limit.MaxKind] {
	case 2:
		v.W = [3]int64{word(rec, 0), word(rec, 1), word(rec, 2)}
	case 1:
		v.W = [3]int64{word(rec, 0), word(rec, 1), 0}
		if v.Kind == kindOverage {
			v.Kind = limit.KindCalendar
		}
	default:
		v.W = [3]int64{word(rec, 0), 0, 0}
	}
}

// write puts the words of v into a record of its shape that has no object.
func write(rec []byte, v *limit.Value) {
	for i := range 1 + moreWords[kindOf(rec)] {
		setWord(rec, int(i), v.W[i])
	}
	writeBan(rec, v)
}

// writeBan puts the ban into a record with the shape of v.
func writeBan(rec []byte, v *limit.Value) {
	if v.Ban > 0 {
		setWord(rec, 1+int(moreWords[kindOf(rec)]), v.Ban)
	}
}
