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
	Key  string // the private key of the first
	CA   string // authorities that sign clients' certificates; "": clients need none
}

// Certificates are the server's certificate and the authorities of its clients. Any number of goroutines may
// use one. Reload affects connections that are accepted later.
type Certificates struct {
	files   CertificateFiles
	current atomic.Pointer[certificates]
}

// certificates are one state of the files. Each gets a new config, so that no old ticket can resume a
// session: its client's certificate may have been revoked.
type certificates struct {
	set    *certs.Set
	config *tls.Config
	info   CertificateInfo
}

// CertificateInfo describes the certificate in use, for people.
type CertificateInfo struct {
	Names     []string // hosts and addresses that it is for, or else its subject
	NotBefore time.Time
	NotAfter  time.Time // the earliest of the chain
	ClientCAs int       // authorities that sign clients' certificates; 0: clients need none
}

// CertificateError says which file cannot be used and why. Its text is a sentence that contains nothing from
// the file.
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

// Reload reads the files again. It returns an error and changes nothing if one is damaged, or if a valid certificate
// would give way to one that has expired or is not valid yet.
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

// Config returns the settings for a connection that is accepted now. They must not be changed, and they are the same
// until the next Reload.
func (c *Certificates) Config() *tls.Config { return c.active().config }

func (c *Certificates) active() *certificates { return c.current.Load() }

func newCertificates(set *certs.Set) *certificates {
	next := &certificates{
		set: set,
		config: &tls.Config{
			MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{set.Pair},
			DynamicRecordSizingDisabled: true, // small first records help browsers and cost a system call each
		},
		info: CertificateInfo{Names: set.Names(), ClientCAs: len(set.CAs)},
	}
	next.info.NotBefore, next.info.NotAfter = set.Validity()
	if len(set.CAs) > 0 {
		next.config.ClientAuth, next.config.ClientCAs = tls.RequireAndVerifyClientCert, set.Pool
	}
	return next
}
