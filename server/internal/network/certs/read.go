// Package certs reads and checks the PEM files used for TLS.
package certs

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/stint-dev/stint/server/input"
)

const pemCertHeader = "-----BEGIN CERTIFICATE-----"

// Files holds the paths of a certificate chain, its private key and, optionally, the CAs used to verify peers.
type Files struct{ Cert, Key, CA string }

// Error says which file cannot be used and why. The message never includes the file's contents.
type Error struct {
	File string // "cert", "key" or "ca"
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Set holds the parsed contents of Files.
type Set struct {
	Pair tls.Certificate
	CAs  []*x509.Certificate
	Pool *x509.CertPool // the certificates in the field CAs, as a pool

	// Each of these is an *Error if a file was only partly usable. Peers that depend on the unusable part cannot
	// connect.
	Damaged   error // a certificate is corrupt and cannot be parsed
	Truncated error // a file ends within a BEGIN line

	files Files
	chain []*x509.Certificate // the leaf first
}

// Read reads the files. The error is an *Error.
func (f Files) Read() (*Set, error) {
	s := &Set{files: f}
	chain, err := readPEM(f.Cert)
	if err != nil {
		return nil, &Error{"cert", fmt.Errorf("the certificate cannot be read: %w", err)}
	}
	s.chain, err = s.parseCertificates("cert", f.Cert, chain)
	if err != nil {
		return nil, err
	}
	key, err := readPEM(f.Key)
	if err != nil {
		return nil, &Error{"key", fmt.Errorf("the key cannot be read: %w", err)}
	}
	if err := checkKey(f.Key, key); err != nil {
		return nil, cmp.Or[error](s.Damaged, &Error{"key", err})
	}
	s.Pair, err = tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, cmp.Or[error](s.Damaged, &Error{"key", fmt.Errorf("the key in %s cannot be used with the certificate in %s: %w", f.Key, f.Cert, err)})
	}
	if f.CA != "" {
		data, err := readPEM(f.CA)
		if err != nil {
			return nil, &Error{"ca", fmt.Errorf("the CA certificates cannot be read: %w", err)}
		}
		s.CAs, err = s.parseCertificates("ca", f.CA, data)
		if err != nil {
			return nil, err
		}
	}
	s.Pool = newCertPool(s.CAs)
	return s, nil
}

func newCertPool(all []*x509.Certificate) *x509.CertPool {
	p := x509.NewCertPool()
	for _, c := range all {
		p.AddCert(c)
	}
	return p
}

// normalize fixes input in which package pem would miss a block: CR line endings, and concatenated files that have
// a byte order mark or no newline between them.
var normalize = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "\n", "----------BEGIN", "-----\n-----BEGIN")

// readPEM reads a file as UTF-8.
func readPEM(path string) ([]byte, error) {
	data, err := input.ReadPEM(path)
	return []byte(normalize.Replace(string(data))), err
}

// parseCertificates returns the parsable certificates in a file, or an error if there are none. If only part of the
// file is usable, it sets s.Damaged or s.Truncated.
func (s *Set) parseCertificates(role, file string, data []byte) (all []*x509.Certificate, parseErr error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		} else if parseErr == nil {
			parseErr = &Error{role, fmt.Errorf("certificate %d of %s is corrupt: %w", len(all)+1, file, err)}
		}
	}
	switch n := bytes.Count(data, []byte(pemCertHeader)); {
	case parseErr != nil:
	case len(all) == 0 && bytes.Contains(data, []byte("PRIVATE KEY-----")):
		parseErr = &Error{role, fmt.Errorf("%s holds a key and no certificate: are two files mixed up?", file)}
	case len(all) == 0:
		parseErr = &Error{role, fmt.Errorf("%s holds no certificate in PEM form (beginning with %s), or the certificate is corrupt", file, pemCertHeader)}
	case len(all) != n:
		parseErr = &Error{role, fmt.Errorf("a certificate of %s is corrupt: of %d certificates, only %d can be parsed", file, n, len(all))}
	}
	if len(all) == 0 {
		return nil, parseErr
	}
	s.Damaged = cmp.Or(s.Damaged, parseErr)
	if last := data[bytes.LastIndexByte(data, '\n')+1:]; len(last) > 0 && bytes.HasPrefix([]byte(pemCertHeader), last) {
		s.Truncated = &Error{role, fmt.Errorf("%s is truncated after certificate %d", file, len(all))}
	}
	return all, nil
}

// checkKey returns a descriptive error unless data contains an unencrypted PEM private key. Whether the key parses
// and matches the certificate is checked later.
func checkKey(file string, data []byte) error {
	for rest := data; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			break
		}
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return fmt.Errorf("the key in %s is encrypted, which is not supported: store it decrypted (openssl pkey), readable only by the server", file)
		case block.Type == "PRIVATE KEY" || bytes.HasSuffix([]byte(block.Type), []byte(" PRIVATE KEY")):
			return nil
		}
	}
	if bytes.Contains(data, []byte(pemCertHeader)) {
		return errors.New(file + " holds a certificate and no key: are two files mixed up?")
	}
	return errors.New(file + " holds no private key in PEM form, or the key is corrupt")
}
