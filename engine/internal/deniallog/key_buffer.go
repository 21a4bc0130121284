package deniallog

import "encoding/binary"

// names keeps the keys of the latest runs, for searches. They are written into a ring one after another, each
// after its length.
type names struct {
	most int // bytes, a power of two
	ring []byte
	end  uint32 // number of bytes ever written; it may overflow
}

const (
	totalNames = 16 << 20 // bytes, of all stripes together
	minNames   = 256
	lengthSize = 2    // bytes
	maxName    = 4096 // bytes of a key that are kept; no stored key is longer
)

// add keeps a key and returns its place. It overwrites the oldest keys.
func (n *names) add(key []byte) (at uint32) {
	key = key[:min(len(key), maxName)]
	size := lengthSize + len(key)
	p := n.position(n.end)
	if p+size > n.most {
		n.end += uint32(n.most - p) // a key must be in one piece
		p = 0
	}
	if p+size > len(n.ring) {
		room := max(minNames, 2*len(n.ring))
		for room < p+size {
			room *= 2
		}
		n.ring = append(make([]byte, 0, room), n.ring...)[:room]
	}
	at = n.end
	binary.LittleEndian.PutUint16(n.ring[p:], uint16(len(key)))
	copy(n.ring[p+lengthSize:], key)
	n.end += uint32(size)
	return at
}

// get returns the key that add kept there, or nil if it was overwritten.
func (n *names) get(at uint32) []byte {
	if n.end-at > uint32(n.most) {
		return nil
	}
	p := n.position(at)
	size := int(binary.LittleEndian.Uint16(n.ring[p:]))
	return n.ring[p+lengthSize:][:size]
}

func (n *names) position(at uint32) int { return int(at) & (n.most - 1) }
