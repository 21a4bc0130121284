package transport

import (
	"cmp"
	"crypto/tls"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/certs"
)

// CertificateFiles are the PEM files of TLS listeners.
type CertificateFiles struct {
	Cert string // the server's certificate, followed by the intermediate ones
	Key  string // the private key of the server's certificate
	CA   string // CAs that sign client certificates; if empty, clients need no certificate
}

// Certificates holds the server's certificate and the client CAs. It is safe for concurrent use. Reload affects
// only connections that are accepted later.
type Certificates struct {
	files   CertificateFiles
	current atomic.Pointer[certificates]
}

// certificates is one loaded version of the files. Each version gets a new tls.Config, so that old session tickets
// cannot resume a session whose client certificate may have been revoked.
type certificates struct {
	set    *certs.Set
	config *tls.Config
	info   CertificateInfo
}

// CertificateInfo describes the certificate in use, for display.
type CertificateInfo struct {
	Names     []string // the certificate's host names and IP addresses, or its subject if it has none
	NotBefore time.Time
	NotAfter  time.Time // earliest expiry in the chain
	ClientCAs int       // number of client CAs; if 0, clients need no certificate
}

// CertificateError says which file cannot be used and why. The message never includes the file's contents.
type CertificateError struct {
	File string // "cert", "key" or "ca"
	Err  error
}

func (e *CertificateError) Error() string { return e.Err.Error() }
func (e *CertificateError) Unwrap() error { return e.Err }

// LoadCertificates reads the files. The error is a *CertificateError.
func LoadCertificates(files CertificateFiles) (*Certificates, error) {
	c := &Certificates{files: files}
	return c, c.Reload()
}

// Reload reads the files again. It returns an error and changes nothing if a file is corrupt, or if a valid
// certificate would be replaced by one that is truncated, expired or not yet valid.
func (c *Certificates) Reload() error {
	set, err := certs.Files(c.files).Read()
	if err == nil {
		err = set.Damaged
	}
	if old, now := c.active(), time.Now(); err == nil && old != nil && old.set.ValidAt(now) == nil {
		err = cmp.Or(set.Truncated, set.ValidAt(now))
	}
	if err != nil {
		return (*CertificateError)(err.(*certs.Error))
	}
	c.current.Store(newCertificates(set))
	return nil
}

// Info describes the certificate in use.
func (c *Certificates) Info() CertificateInfo { return c.active().info }

// Files returns where the certificates come from.
func (c *Certificates) Files() CertificateFiles { return c.files }

// Config returns the TLS configuration for new connections, which stays the same until the next Reload. Callers
// must not modify it.
func (c *Certificates) Config() *tls.Config { return c.active().config }

func (c *Certificates) active() *certificates { return c.current.Load() }

func newCertificates(set *certs.Set) *certificates {
	next := &certificates{
		set: set,
		config: &tls.Config{
			MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{set.Pair},
			DynamicRecordSizingDisabled: true, // use full-size TLS records: small ones only help browsers, and each costs a system call
		},
		info: CertificateInfo{Names: set.Names(), ClientCAs: len(set.CAs)},
	}
	next.info.NotBefore, next.info.NotAfter = set.Validity()
	if len(set.CAs) > 0 {
		next.config.ClientAuth, next.config.ClientCAs = tls.RequireAndVerifyClientCert, set.Pool
	}
	return next
}
