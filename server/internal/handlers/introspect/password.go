package introspect

import "github.com/stint-dev/stint/server/internal/access/acl"

// Password holds a server's password. The zero value means no password. It is safe for concurrent use.
//
// Only a digest is stored, so printing a Password does not reveal the password. (The process's memory may still
// contain the plaintext, in the options and in client input.) Digests have a fixed length and are compared in
// constant time, so timing reveals neither the password's length nor how much of a guess was right.
type Password acl.Secrets

func (p *Password) secrets() *acl.Secrets { return (*acl.Secrets)(p) }

// Set replaces the password with plain, or removes it if plain is empty. Authenticated connections stay
// authenticated.
func (p *Password) Set(plain []byte) { p.secrets().Replace(plain) }

// Required reports whether there is a password.
func (p *Password) Required() bool { return !p.secrets().Empty() }

// Check reports whether plain is the password. If no password is set, it accepts any value.
func (p *Password) Check(plain []byte) bool { return p.secrets().Accepts(plain) }
