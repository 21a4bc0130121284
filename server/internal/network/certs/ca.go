package certs

import (
	"crypto/x509"
	"fmt"
)

// ReadCAs reads a file of CA certificates. Unlike Files.Read, it needs no certificate and key. The error is an
// *Error.
func ReadCAs(path string) (*x509.CertPool, error) {
	data, err := readPEM(path)
	if err != nil {
		return nil, &Error{"ca", fmt.Errorf("the CA certificates cannot be read: %w", err)}
	}
	var s Set
	all, err := s.parseCertificates("ca", path, data)
	if err != nil {
		return nil, err
	}
	if s.Damaged != nil {
		return nil, s.Damaged
	}
	return newCertPool(all), nil
}
