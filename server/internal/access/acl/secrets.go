package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"sync/atomic"
)

// Secrets holds the digests of the passwords or tokens that are accepted, and compares them in constant time.
// The zero value is empty. It is safe for concurrent use.
type Secrets struct {
	digests atomic.Pointer[[][sha256.Size]byte] // nil if the set is empty
}

// Replace swaps all secrets atomically, so a secret in both the old and the new set is never rejected. It ignores
// empty secrets.
func (s *Secrets) Replace(secrets ...[]byte) {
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
func (s *Secrets) Empty() bool { return s.digests.Load() == nil }

// Accepts reports whether plain is one of the secrets. An empty Set accepts everything.
func (s *Secrets) Accepts(plain []byte) bool {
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
