// Package slot maps keys to the hash slots of Redis Cluster, which determine the shard that owns each key.
//
// Applications may import it, to find out whether keys share a slot.
package slot

import (
	"bytes"
	"math/bits"

	"github.com/stint-dev/stint/engine/policy"
)

// Count is the number of slots.
const Count = 16384

// Redis returns a key's slot as Redis Cluster computes it: from the hash tag if there is one, and otherwise from
// the whole key.
func Redis(key []byte) uint16 {
	if tag := hashTag(key); tag != nil {
		key = tag
	}
	return updateCRC16(0, key) % Count
}

// Of returns the slot of a stored key in any database. It equals Redis(key), except that a per-network counter such
// as api:(10.0.0.0/8)alice is in the slot of api:alice. The two must share a slot, because only the deciding shard
// knows which counter a request is charged to. Slots are stored and sent between nodes, so this mapping must never
// change.
func Of(key []byte) uint16 {
	name := bytes.IndexByte(key, ':') + 1
	if name == 0 || name == len(key) || key[name] != '(' || hashTag(key) != nil {
		return Redis(key)
	}
	rest := key[name:]
	for n := leadingNetworkLen(rest); n > 0; n = leadingNetworkLen(rest) {
		rest = rest[n:]
	}
	return updateCRC16(updateCRC16(0, key[:name]), rest) % Count
}

// OfNamed returns the slot of the stored key policy:key. A tier in the policy's name is ignored.
func OfNamed(policy, key []byte) uint16 {
	var buf [256]byte
	return Of(append(append(append(buf[:0], withoutTier(policy)...), ':'), key...))
}

func withoutTier(policyAndTier []byte) []byte {
	name, _, _ := policy.CutTier(policyAndTier)
	return name
}

// hashTag returns the bytes between the first { and the next }, or nil if there are none.
func hashTag(key []byte) []byte {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		if n := bytes.IndexByte(key[open+1:], '}'); n > 0 {
			return key[open+1 : open+1+n]
		}
	}
	return nil
}

// leadingNetworkLen returns the length of an address or a network in parentheses at the start of text, or 0.
func leadingNetworkLen(text []byte) int {
	if len(text) == 0 || text[0] != '(' {
		return 0
	}
	dotted := false
	for i, c := range text[1:] {
		switch {
		case c == ')' && dotted:
			return i + 2
		case c == '.', c == ':':
			dotted = true
		case c != '/' && c-'0' > 9 && c-'a' > 5:
			return 0
		}
	}
	return 0
}

// updateCRC16 adds data to a running CRC-16/XMODEM checksum. It takes four bytes at a time (slicing-by-4), because
// each step must wait for the previous one.
func updateCRC16(sum uint16, data []byte) uint16 {
	t := &crcTables
	for ; len(data) >= 4; data = data[4:] {
		sum = t[3][byte(sum>>8)^data[0]] ^ t[2][byte(sum)^data[1]] ^ t[1][data[2]] ^ t[0][data[3]]
	}
	for _, b := range data {
		sum = sum<<8 ^ t[0][byte(sum>>8)^b]
	}
	return sum
}

// crcTables[n][b] is the checksum of the byte b followed by n zero bytes.
var crcTables = func() (t [4][256]uint16) {
	for b := range t[0] {
		sum := uint16(b) << 8
		for n := range t {
			for range 8 {
				sum = sum<<1 ^ sum>>15*0x1021
			}
			t[n][b] = sum
		}
	}
	return t
}()

// Set is a set of slots. The zero value is empty.
type Set [Count / 64]uint64

// Has reports whether slot is in the set.
func (s *Set) Has(slot uint16) bool { return s[slot/64]&(1<<(slot%64)) != 0 }

// Add adds a slot.
func (s *Set) Add(slot uint16) { s[slot/64] |= 1 << (slot % 64) }

// Len returns the number of slots.
func (s *Set) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// Ownership describes the slots that a shard owns. It must not be modified once it is shared.
type Ownership struct {
	Slots   Set
	Catalog bool // this shard accepts changes to policies and network overrides, which are copied to the other shards
	Moving  bool // slots are being moved, so the keyspace may have keys of other slots
}
