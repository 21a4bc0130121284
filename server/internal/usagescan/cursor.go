package usagescan

import (
	"encoding/binary"
	"encoding/hex"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/slot"
)

// Cursor is the state of a scan, which the client holds. The zero Cursor begins and ends it.
type Cursor struct {
	Shard    uint16       // the least ID of the shard on which it goes on; only the router uses it
	Position uint64       // that of engine.Tx.ScanUsage; 0: the shard is yet to begin
	Order    uint64       // the engine.Tx.UsageOrder in which Position counts
	Slots    slotChecksum // those that the shard had when it began
	Done     slotChecksum // those of the shards before
	Began    int64        // unix ns of the wall clock; it says which period is the current one
	Epoch    int64        // the policy's HistoryEpoch
}

// ParseCursor reads what String returns.
func ParseCursor(text []byte) (c Cursor, ok bool) {
	if len(text) != 2*binary.Size(c) {
		return c, string(text) == "0"
	}
	b, err := hex.AppendDecode(nil, text)
	if err == nil {
		_, err = binary.Decode(b, binary.BigEndian, &c)
	}
	return c, err == nil && c.Began > 0 && c.Began <= limit.MaxTime
}

func (c Cursor) String() string {
	if c == (Cursor{}) {
		return "0"
	}
	b, _ := binary.Append(nil, binary.BigEndian, c) // its size is fixed
	return hex.EncodeToString(b)
}

// slotChecksum is a checksum of hash slots: the low countBits count them, and the rest add up their hashes. The sums of
// the shards add up to allSlots if each slot was read once, and otherwise with a chance of 2^-44 at most.
type slotChecksum uint64

const countBits = 20

func (s slotChecksum) count() int64 { return int64(s % (1 << countBits)) }

var allSlots = sync.OnceValue(func() slotChecksum { return checksumSlots(func(uint16) bool { return true }) })

func ownedSlotsChecksum(o *slot.Ownership) slotChecksum {
	if o == nil {
		return allSlots()
	}
	return checksumSlots(o.Slots.Has)
}

func checksumSlots(has func(uint16) bool) (sum slotChecksum) {
	const odd = 0x9e3779b97f4a7c15
	for n := range uint16(slot.Count) {
		if has(n) {
			x := slotChecksum(n+1) * odd
			x = (x ^ x>>32) * odd
			sum += (x^x>>32)<<countBits | 1
		}
	}
	return sum
}
