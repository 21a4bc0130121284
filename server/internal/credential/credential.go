// Package credential verifies passwords and tokens in constant time.
package credential

import (
	"crypto/sha256"
	"crypto/subtle"
	"sync/atomic"
)

// Set holds the digests of the secrets that are accepted. The zero value is empty. It is safe for concurrent use.
type Set struct {
	digests atomic.Pointer[[][sha256.Size]byte] // nil if the set is empty
}

// Replace swaps all secrets atomically, so a secret in both the old and the new set is never rejected. It ignores
// empty secrets.
func (s *Set) Replace(secrets ...[]byte) {
	var digests [][sha256.Size]byte
	for _, secret := range secrets {
		if len(secret) > 0 {
			digests = append(digests, sha256.Sum256(secret))
		}
	}
	if digests == nil {
		s.digests.Store(nil)
		return
	}
	s.digests.Store(&digests)
}

// Empty reports whether there is no secret.
func (s *Set) Empty() bool { return s.digests.Load() == nil }

// Accepts reports whether plain is one of the secrets. An empty Set accepts everything.
func (s *Set) Accepts(plain []byte) bool {
	digests := s.digests.Load()
	if digests == nil {
		return true
	}
	got := sha256.Sum256(plain)
	match := 0
	for _, want := range *digests {
		match |= subtle.ConstantTimeCompare(got[:], want[:])
	}
	return match == 1
}
