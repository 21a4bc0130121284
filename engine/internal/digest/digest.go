//go:build !race

// Package digest computes SHA-256 on hot paths. sha256.Sum256 allocates its state in some builds with profile-guided
// optimization, depending on what is inlined into it.
package digest

import (
	"crypto/sha256"
	"hash"
	"sync"
)

// hasher is the reusable memory of Sum256.
type hasher struct {
	state hash.Hash
	text  []byte // a copy of the input, which would otherwise escape to the heap
}

var hashers = sync.Pool{New: func() any { return &hasher{state: sha256.New()} }}

// Sum256 returns the SHA-256 of the concatenated parts.
func Sum256(parts ...[]byte) [sha256.Size]byte {
	h := hashers.Get().(*hasher)
	h.text = h.text[:0]
	for _, part := range parts {
		h.text = append(h.text, part...)
	}
	h.state.Reset()
	h.state.Write(h.text)
	h.text = h.state.Sum(h.text[:0])
	sum := [sha256.Size]byte(h.text)
	hashers.Put(h)
	return sum
}
