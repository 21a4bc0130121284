package deniallog

import "encoding/binary"

// keyRing keeps the keys of the latest runs, for searches. They are written into a ring one after another, each
// after its length.
type keyRing struct {
	capacity int // bytes, a power of two
	ring     []byte
	end      uint32 // number of bytes ever written; it may overflow
}

const (
	totalKeyBytes   = 16 << 20 // bytes, of all stripes together
	minKeyRingBytes = 256
	lengthSize      = 2    // bytes
	maxKeyLen       = 4096 // bytes of a key that are kept; no stored key is longer
)

// add keeps a key and returns its place. It overwrites the oldest keys.
func (n *keyRing) add(key []byte) (at uint32) {
	key = key[:min(len(key), maxKeyLen)]
	size := lengthSize + len(key)
	p := n.position(n.end)
	if p+size > n.capacity {
		n.end += uint32(n.capacity - p) // a key must be in one piece
		p = 0
	}
	if p+size > len(n.ring) {
		capacity := max(minKeyRingBytes, 2*len(n.ring))
		for capacity < p+size {
			capacity *= 2
		}
		n.ring = append(make([]byte, 0, capacity), n.ring...)[:capacity]
	}
	at = n.end
	binary.LittleEndian.PutUint16(n.ring[p:], uint16(len(key)))
	copy(n.ring[p+lengthSize:], key)
	n.end += uint32(size)
	return at
}

// get returns the key that add kept there, or nil if it was overwritten.
func (n *keyRing) get(at uint32) []byte {
	if n.end-at > uint32(n.capacity) {
		return nil
	}
	p := n.position(at)
	size := int(binary.LittleEndian.Uint16(n.ring[p:]))
	return n.ring[p+lengthSize:][:size]
}

func (n *keyRing) position(at uint32) int { return int(at) & (n.capacity - 1) }
