package introspect

import (
	"github.com/stint-dev/stint/server/internal/credential"
	"github.com/stint-dev/stint/server/internal/input"
)

// Password is the password of a server, or none, which is the zero value. Any number of goroutines may use
// one.
//
// It keeps only a digest, so nothing that prints a Password shows the password. (The memory of the process
// may still contain it, in the options and in what clients have sent.) All digests have the same length, and
// comparing them always takes the same time. So the time of a refusal does not tell how much of a guess was
// right, or how long the password is.
type Password credential.Set

func (p *Password) secrets() *credential.Set { return (*credential.Set)(p) }

// Set makes plain the password; empty means none. Authenticated connections stay authenticated.
func (p *Password) Set(plain []byte) { p.secrets().Replace(plain) }

// Required reports whether there is a password.
func (p *Password) Required() bool { return !p.secrets().Empty() }

// Check reports whether plain is the password. Without a password, everything is. The password may also be
// the undecoded first line of a UTF-16 file, as earlier releases of the CLI send it.
func (p *Password) Check(plain []byte) bool {
	if p.secrets().Accepts(plain) {
		return true
	}
	errLine, ok := input.UTF16Line(plain)
	return ok && p.secrets().Accepts(errLine)
}
