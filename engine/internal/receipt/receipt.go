// Package receipt is the stored form of what a request with an ID leaves behind.
//
// A receipt is a record of its own in a hidden database, so its cost depends neither on the length of key and ID nor on
// how many receipts a key has.
package receipt

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/slot"
)

// Name is the stored key of a receipt: the slot of the caller's key (2 bytes, big endian), and 14 bytes of the SHA-256
// of key and ID. Callers choose both, so the hash must resist collisions. The last byte only belongs to Network.
type Name [KeyBytes + 1]byte

// KeyBytes is the length of a Key.
const KeyBytes = 16

// NameOf returns the name for an ID under a key.
func NameOf(key, id []byte) (n Name) {
	var buf [256]byte
	text := binary.BigEndian.AppendUint16(buf[:0], uint16(len(key)))
	sum := sha256.Sum256(append(append(text, key...), id...))
	binary.BigEndian.PutUint16(n[:], slot.Of(key))
	copy(n[2:KeyBytes], sum[:])
	return n
}

// MemoOf returns a name in the slot of key that no request has.
func MemoOf(key, id []byte) Name {
	n := NameOf(key, id)
	n[KeyBytes-1] ^= 1
	return n
}

// Key is the key of the receipt.
func (n *Name) Key() []byte { return n[:KeyBytes] }

// Network is the key of a string, for a receipt that is Elsewhere: the part of the counter's key that the caller's lacks.
func (n *Name) Network() []byte { return n[:] }

// Floor is the key of the reset mark for all counters of the slot.
func (n *Name) Floor() []byte { return n[:2] }

// Slot returns the slot of a Key, a Network or a Floor.
func Slot(key []byte) uint16 {
	if len(key) < 2 {
		return 0
	}
	return binary.BigEndian.Uint16(key) % slot.Count
}

// Flags of a receipt. The numbers are stored.
type Flags uint8

// The flags. Programs of format level 10 ignore the last two, and take a cancel for a request that was settled at 0.
// So neither needs a higher level. There is no room for more.
const (
	Settled   Flags = 1 << iota // Cost is the final one
	Waived                      // all of Cost was granted although less was taken, as in SHADOW
	Exempt                      // by an override; also Waived
	Elsewhere                   // the counter is not the caller's key
	Cancelled                   // before its request had arrived; also Settled
	Unbilled                    // of a calendar quota or a cancel: the policy is not billed
)

// Receipt is the record of an allowed request.
type Receipt struct {
	At    int64 // when it was allowed, or once it is Settled when that was, unix ns
	Until int64 // when the receipt expires, unix ns

	// The counter's algorithm and limit at that time. They outlast the counter and its policy.
	Kind  limit.Kind
	Limit limit.Params

	Cost    int64 // what was requested
	Taken   int64 // units that the counter was charged; of a leaky bucket, Cost or 0
	DelayMs int64 // of a leaky bucket

	// Seq orders the request after resets of the counter at the same At: see Stamp. At most MaxSeq.
	Seq int64

	Flags Flags
}

// Cancel returns the record of a cancel for an unknown ID. Its limit means nothing, but a receipt must have one.
func Cancel(at, until int64, billed bool) Receipt {
	anyLimit := limit.WindowLimit{Limit: 1, Period: limit.MinPeriod}
	r := Receipt{At: at, Until: until, Kind: limit.KindFixed, Limit: anyLimit.Params(), Flags: Settled | Cancelled}
	if !billed {
		r.Flags |= Unbilled
	}
	return r
}

// IsBilled reports whether a bill may depend on the receipt. Those of calendar quotas that 0.4 has stored all may.
func (r *Receipt) IsBilled() bool {
	return r.Flags&Unbilled == 0 && (r.Kind == limit.KindCalendar || r.Flags&Cancelled != 0)
}

// MaxSeq is the highest Seq.
const MaxSeq = 1<<10 - 1

// Stamp is above the mark of every reset of the counter before the request, and not above that of a later one.
func (r *Receipt) Stamp() int64 { return r.At + r.Seq }

// Granted is how many units the caller was allowed to use.
func (r *Receipt) Granted() int64 {
	if r.Flags&Waived != 0 {
		return r.Cost
	}
	return r.Taken
}

// WindowEnded reports whether the units of the request have left their window at now. A bucket has none.
func (r *Receipt) WindowEnded(now int64) bool {
	if r.Kind == limit.KindCalendar {
		return now >= view.End(r.Limit)
	}
	period := view.Period(r.Limit)
	switch r.Kind {
	case limit.KindFixed:
		return now/period > r.At/period
	case limit.KindSliding:
		return now/period > r.At/period+1
	case limit.KindLog:
		return now-r.At >= period
	}
	return false
}

// unitBits is how many bits a number of units has. The rest of its word holds other fields.
const unitBits = 53

// Store makes v the value of the receipt:
//
//	Ban    Until, because a ban is the word that keeps a value of any kind alive
//	W[0]   At
//	W[1]   Cost, Kind (4 bits), Flags
//	W[2]   Taken, or of a leaky bucket DelayMs; Seq
func (r *Receipt) Store(v *limit.Value) {
	third := r.Taken
	if r.Kind == limit.KindLeak {
		third = r.DelayMs
	}
	*v = limit.Value{Kind: limit.KindReceipt, Limit: r.Limit, Ban: r.Until, W: [3]int64{
		r.At, r.Cost | int64(r.Kind)<<unitBits | int64(r.Flags)<<(unitBits+4), third | r.Seq<<unitBits,
	}}
}

// Of returns the receipt that v holds, which must be of limit.KindReceipt.
func Of(v *limit.Value) Receipt {
	r := Receipt{
		At: v.W[0], Until: v.Ban, Limit: v.Limit,
		Cost: v.W[1] & limit.MaxUnits, Kind: limit.Kind(v.W[1] >> unitBits & 15), Flags: Flags(v.W[1] >> (unitBits + 4)),
		Taken: v.W[2] & limit.MaxUnits, Seq: v.W[2] >> unitBits,
	}
	if r.Kind == limit.KindLeak {
		r.DelayMs, r.Taken = r.Taken, r.Cost
		if r.Flags&Waived != 0 {
			r.Taken = 0
		}
	}
	return r
}
