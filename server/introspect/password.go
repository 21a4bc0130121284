package introspect

import (
	"crypto/sha256"
	"crypto/subtle"
	"sync/atomic"

	"github.com/stint-dev/stint/server/internal/input"
)

// Password is the password of a server, or none, which is the zero value. Any number of goroutines may use
// one.
//
// It keeps only a digest, so nothing that prints a Password shows the password. (The memory of the process
// may still contain it, in the options and in what clients have sent.) All digests have the same length, and
// comparing them always takes the same time. So the time of a refusal does not tell how much of a guess was
// right, or how long the password is.
type Password struct {
	digest atomic.Pointer[[sha256.Size]byte] // nil: no password
}

// Set makes plain the password; empty means none. Authenticated connections stay authenticated.
func (p *Password) Set(plain []byte) {
	if len(plain) == 0 {
		p.digest.Store(nil)
		return
	}
	sum := sha256.Sum256(plain)
	p.digest.Store(&sum)
}

// Required reports whether there is a password.
func (p *Password) Required() bool { return p.digest.Load() != nil }

// Check reports whether plain is the password. Without a password, everything is. The password may also be
// the undecoded first line of a UTF-16 file, as earlier releases of the CLI send it.
func (p *Password) Check(plain []byte) bool {
	want := p.digest.Load()
	if want == nil {
		return true
	}
	got := sha256.Sum256(plain)
	if subtle.ConstantTimeCompare(got[:], want[:]) == 1 {
		return true
	}
	line, ok := input.UTF16Line(plain)
	got = sha256.Sum256(line)
	return ok && subtle.ConstantTimeCompare(got[:], want[:]) == 1
}
