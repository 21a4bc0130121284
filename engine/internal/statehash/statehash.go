// Package statehash hashes the state of a keyspace, to detect accidental divergence. It does not protect against an
// attacker. The hash of a state is the sum over its keys, so their order does not matter. Digests computed with
// these functions are persisted, so the results must never change.
package statehash

import (
	"encoding/binary"
	"math/bits"
)

// Of hashes a key and its value. The sum of the hashes of all keys is the hash of the state.
func Of(db uint8, key, value []byte) uint64 {
	h := Mix(uint64(db)<<32 | uint64(len(key)))
	return Mix(hashBytes(hashBytes(h, key), value))
}

// Bytes hashes b.
func Bytes(b []byte) uint64 { return Mix(hashBytes(uint64(len(b)), b)) }

// Words adds numbers to a hash.
func Words(h uint64, words ...int64) uint64 {
	for _, w := range words {
		h = Mix(h) + uint64(w)
	}
	return Mix(h)
}

// hashBytes adds bytes to a hash, eight at a time.
func hashBytes(h uint64, b []byte) uint64 {
	for ; len(b) >= 8; b = b[8:] {
		h = hashWord(h, binary.LittleEndian.Uint64(b))
	}
	last := uint64(len(b)) << 56
	for i, c := range b {
		last |= uint64(c) << (8 * i)
	}
	return hashWord(h, last)
}

// hashWord mixes x into h with a folded 128-bit multiplication, so that every input bit affects every output bit.
func hashWord(h, x uint64) uint64 {
	hi, lo := bits.Mul64(h^0x9e3779b97f4a7c15, x^0xd6e8feb86659fd93)
	return hi ^ lo ^ bits.RotateLeft64(h, 29) + x
}

// Mix lets every bit of a number affect all others (the finalizer of splitmix64, by Steele, Lea and Flood).
func Mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
