package certs

import (
	"cmp"
	"crypto/tls"
	"sync/atomic"
	"time"
)

// Certificates holds the server's certificate and the client CAs. It is safe for concurrent use. Reload affects
// only connections that are accepted later.
type Certificates struct {
	files   Files
	current atomic.Pointer[version]
}

// version is one loaded version of the files. Each version gets a new tls.Config, so that old session tickets
// cannot resume a session whose client certificate may have been revoked.
type version struct {
	set    *Set
	config *tls.Config
	info   Info
}

// Info describes the certificate in use, for display.
type Info struct {
	Names     []string // the certificate's host names and IP addresses, or its subject if it has none
	NotBefore time.Time
	NotAfter  time.Time // earliest expiry in the chain
	ClientCAs int       // number of client CAs; if 0, clients need no certificate
}

// Load reads the files. The error is a *Error.
func Load(files Files) (*Certificates, error) {
	c := &Certificates{files: files}
	return c, c.Reload()
}

// Reload reads the files again. It returns an error and changes nothing if a file is corrupt, or if a valid
// certificate would be replaced by one that is truncated, expired or not yet valid.
func (c *Certificates) Reload() error {
	set, err := c.files.Read()
	if err == nil {
		err = set.Damaged
	}
	if old, now := c.active(), time.Now(); err == nil && old != nil && old.set.ValidAt(now) == nil {
		err = cmp.Or(set.Truncated, set.ValidAt(now))
	}
	if err != nil {
		return err
	}
	c.current.Store(newVersion(set))
	return nil
}

// Info describes the certificate in use.
func (c *Certificates) Info() Info { return c.active().info }

// Files returns where the certificates come from.
func (c *Certificates) Files() Files { return c.files }

// Config returns the TLS configuration for new connections, which stays the same until the next Reload. Callers
// must not modify it.
func (c *Certificates) Config() *tls.Config { return c.active().config }

func (c *Certificates) active() *version { return c.current.Load() }

func newVersion(set *Set) *version {
	next := &version{
		set: set,
		config: &tls.Config{
			MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{set.Pair},
			DynamicRecordSizingDisabled: true, // use full-size TLS records: small ones only help browsers, and each costs a system call
		},
		info: Info{Names: set.Names(), ClientCAs: len(set.CAs)},
	}
	next.info.NotBefore, next.info.NotAfter = set.Validity()
	if len(set.CAs) > 0 {
		next.config.ClientAuth, next.config.ClientCAs = tls.RequireAndVerifyClientCert, set.Pool
	}
	return next
}
