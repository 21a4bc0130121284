package boltdb

import (
	"encoding/binary"
	"fmt"
)

// Key encodes the index of a chunk or a log entry. Keys sort like their indexes.
func Key(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// KeySize is the length of a Key in bytes.
const KeySize = 8

// ParseKey decodes a Key.
func ParseKey(b []byte) (uint64, error) {
	if len(b) != KeySize {
		return 0, fmt.Errorf("invalid key length of %d bytes", len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}
