package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/input"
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
	config *tls.Config
	info   CertificateInfo
}

// CertificateInfo describes the certificate in use, for people.
type CertificateInfo struct {
	Names     []string // hosts and addresses that it is for, or else its subject
	NotBefore time.Time
	NotAfter  time.Time
	ClientCAs int // authorities that sign clients' certificates; 0: clients need none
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

// Reload reads the files again. If one has a mistake, it returns an error and changes nothing.
func (c *Certificates) Reload() error {
	next, err := c.files.load()
	if err != nil {
		return err
	}
	c.current.Store(next)
	return nil
}

// Info describes the certificate in use.
func (c *Certificates) Info() CertificateInfo { return c.now().info }

// Files returns where the certificates come from.
func (c *Certificates) Files() CertificateFiles { return c.files }

func (c *Certificates) now() *certificates { return c.current.Load() }

// load makes a config from the current content of the files.
func (f CertificateFiles) load() (*certificates, error) {
	cert, err := f.pair()
	if err != nil {
		return nil, err
	}
	next := &certificates{
		config: &tls.Config{
			MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert},
			DynamicRecordSizingDisabled: true, // small first records help browsers and cost a system call each
		},
		info: CertificateInfo{Names: names(cert.Leaf), NotBefore: cert.Leaf.NotBefore, NotAfter: cert.Leaf.NotAfter},
	}
	if f.CA == "" {
		return next, nil
	}
	data, err := readPEM(f.CA)
	if err != nil {
		return nil, &CertificateError{"ca", fmt.Errorf("the authorities of clients' certificates cannot be read: %w", err)}
	}
	chain, err := parseCertificates(f.CA, data)
	if err != nil {
		return nil, &CertificateError{"ca", err}
	}
	next.config.ClientAuth = tls.RequireAndVerifyClientCert
	next.config.ClientCAs = x509.NewCertPool()
	for _, authority := range chain {
		next.config.ClientCAs.AddCert(authority)
	}
	next.info.ClientCAs = len(chain)
	return next, nil
}

// pair reads the server's certificate and its key.
func (f CertificateFiles) pair() (none tls.Certificate, err error) {
	certs, err := readPEM(f.Cert)
	if err != nil {
		return none, &CertificateError{"cert", fmt.Errorf("the certificate cannot be read: %w", err)}
	}
	if _, err := parseCertificates(f.Cert, certs); err != nil {
		return none, &CertificateError{"cert", err}
	}
	key, err := readPEM(f.Key)
	if err != nil {
		return none, &CertificateError{"key", fmt.Errorf("the key cannot be read: %w", err)}
	}
	if err := checkKey(f.Key, key); err != nil {
		return none, &CertificateError{"key", err}
	}
	pair, err := tls.X509KeyPair(certs, key)
	if err != nil {
		// Both files are valid, so either they do not match, or the kind of key is unknown.
		return none, &CertificateError{"key", fmt.Errorf("the key in %s cannot be used with the certificate in %s: %w", f.Key, f.Cert, err)}
	}
	return pair, nil
}

// readPEM reads a file as UTF-8. Package pem does not find a block after a byte order mark.
func readPEM(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	return input.Text(data), err
}

// parseCertificates returns all certificates of a file, at least one. Unlike x509.CertPool it does not skip a
// damaged one, because clients that need it would be locked out, and nobody would know why.
func parseCertificates(file string, data []byte) (all []*x509.Certificate, err error) {
	for rest := data; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of %s is damaged: %w", len(all)+1, file, err)
		}
		all = append(all, cert)
	}
	switch {
	case len(all) > 0 && len(all) != bytes.Count(data, []byte("-----BEGIN CERTIFICATE-----")):
		return nil, fmt.Errorf("a certificate of %s is damaged: of %d only %d can be read", file, bytes.Count(data, []byte("-----BEGIN CERTIFICATE-----")), len(all))
	case len(all) > 0:
		return all, nil
	case bytes.Contains(data, []byte("PRIVATE KEY-----")):
		return nil, fmt.Errorf("%s holds a key and no certificate: are two files mixed up?", file)
	}
	return nil, fmt.Errorf("%s holds no certificate in PEM form, which begins with -----BEGIN CERTIFICATE-----, or a damaged one", file)
}

// checkKey explains what is wrong with a key to the person who must fix it. Whether it can be parsed and
// matches the certificate is checked later.
func checkKey(file string, data []byte) error {
	for rest := data; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return fmt.Errorf("the key in %s is encrypted, and nobody is asked for the password: store it decrypted (openssl pkey), readable for the server alone", file)
		case block.Type == "PRIVATE KEY" || bytes.HasSuffix([]byte(block.Type), []byte(" PRIVATE KEY")):
			return nil
		}
	}
	if bytes.Contains(data, []byte("-----BEGIN CERTIFICATE-----")) {
		return errors.New(file + " holds a certificate and no key: are two files mixed up?")
	}
	return errors.New(file + " holds no private key in PEM form, or a damaged one")
}

// names returns what a certificate is for.
func names(leaf *x509.Certificate) []string {
	all := append([]string(nil), leaf.DNSNames...)
	for _, ip := range leaf.IPAddresses {
		all = append(all, ip.String())
	}
	if len(all) == 0 {
		all = append(all, leaf.Subject.String())
	}
	return all
}
