package deniallog

import "encoding/binary"

// keyRing is a ring buffer that holds the length-prefixed keys of the latest runs, for Find.
type keyRing struct {
	capacity int // maximum size of ring in bytes, a power of two
	ring     []byte
	end      uint32 // total bytes written or skipped, modulo 2^32
}

const (
	totalKeyBytes   = 16 << 20 // for all stripes together
	minKeyRingBytes = 256
	lengthSize      = 2    // bytes in a key's length prefix
	maxKeyLen       = 4096 // longer keys are truncated; no key in the keyspace is longer
)

// add stores key, overwriting the oldest keys if necessary, and returns its offset.
func (n *keyRing) add(key []byte) (at uint32) {
	key = key[:min(len(key), maxKeyLen)]
	size := lengthSize + len(key)
	p := n.position(n.end)
	if p+size > n.capacity {
		n.end += uint32(n.capacity - p) // skip to the start of the ring, because a key must be contiguous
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

// get returns the key at an offset returned by add, or nil if the key was overwritten.
func (n *keyRing) get(at uint32) []byte {
	if n.end-at > uint32(n.capacity) {
		return nil
	}
	p := n.position(at)
	size := int(binary.LittleEndian.Uint16(n.ring[p:]))
	return n.ring[p+lengthSize:][:size]
}

func (n *keyRing) position(at uint32) int { return int(at) & (n.capacity - 1) }
