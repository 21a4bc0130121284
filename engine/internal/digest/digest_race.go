//go:build race

package digest

import "crypto/sha256"

// Sum256 uses no sync.Pool under the race detector, which makes pools drop items, and so allocate.
func Sum256(parts ...[]byte) [sha256.Size]byte {
	text := make([]byte, 0, 512)
	for _, part := range parts {
		text = append(text, part...)
	}
	return sha256.Sum256(text)
}
