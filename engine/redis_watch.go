package engine

import (
	"github.com/stint-dev/stint/engine/internal/statehash"
	"github.com/stint-dev/stint/engine/limit"
)

// Mark returns a hash of what key holds, for WATCH, or 0 if it holds nothing. It is the same on every node.
func (tx *Tx) Mark(key []byte) uint64 {
	tx.b.find(tx, key, false)
	if tx.v.Kind == limit.None {
		return 0
	}
	if digest, large := tx.v.Digest(); large {
		return digest
	}
	s := tx.scratch()
	defer tx.trimScratch()
	s.change = limit.AppendValue(s.change[:0], &tx.v)
	return statehash.Of(tx.db, nil, s.change)
}
