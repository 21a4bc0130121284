package billing

import (
	"encoding/binary"
	"encoding/hex"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/slot"
)

// Cursor is the state of a scan, held by the client. The zero Cursor marks both the start and the end of a scan.
type Cursor struct {
	Shard    uint16       // continue on the first shard with at least this ID; used only by the router
	Position uint64       // position for engine.Tx.ScanUsage; 0 at the start of a shard
	Order    uint64       // the engine.Tx.UsageOrder for which Position is valid
	Slots    slotChecksum // the slots that the current shard owned when its scan began
	Done     slotChecksum // the slots of the shards already scanned
	Began    int64        // start of the scan in Unix ns (wall clock); determines the current period
	Epoch    int64        // the policy's HistoryEpoch
}

// ParseCursor parses the output of Cursor.String.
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
	b, _ := binary.Append(nil, binary.BigEndian, c) // cannot fail: Cursor has a fixed size
	return hex.EncodeToString(b)
}

// slotChecksum is an additive checksum of a set of hash slots: the low countBits hold the number of slots, and the
// other bits the sum of their hashes. The shards' checksums add up to allSlots if each slot was read exactly once.
// The chance of a false match is at most 2^-44.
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
