package certs

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Names returns the hosts and addresses of the certificate, or else its subject.
func (s *Set) Names() []string {
	leaf := s.chain[0]
	all := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		all = append(all, ip.String())
	}
	if len(all) == 0 {
		all = append(all, leaf.Subject.String())
	}
	return all
}

// Validity is the period in which the certificate and all its intermediates are valid.
func (s *Set) Validity() (from, until time.Time) {
	return slices.MaxFunc(s.chain, func(a, b *x509.Certificate) int { return a.NotBefore.Compare(b.NotBefore) }).NotBefore,
		slices.MinFunc(s.chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// ValidAt returns an *Error if now is outside Validity.
func (s *Set) ValidAt(now time.Time) error {
	switch from, until := s.Validity(); {
	case now.Before(from):
		return &Error{"cert", fmt.Errorf("a certificate in %s is not valid before %s", s.files.Cert, from.UTC().Format(time.RFC3339))}
	case now.After(until):
		return &Error{"cert", fmt.Errorf("a certificate in %s expired on %s", s.files.Cert, until.UTC().Format(time.RFC3339))}
	}
	return nil
}

// VerifyPeer returns an *Error unless a peer with the same CAs would accept the certificate, both as a server
// certificate for host and as a client certificate.
func (s *Set) VerifyPeer(host string, now time.Time) error {
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := s.verifyChain(host, usage, now); err != nil {
			return &Error{"cert", fmt.Errorf("the certificate in %s must be valid for %s, allow serverAuth and clientAuth, and chain to a CA in %s: %w",
				s.files.Cert, host, s.files.CA, err)}
		}
	}
	return nil
}

// PeerExpiry returns the last time at which the certificate has a valid chain to any of the CAs. The earlier expiry
// of a retired or renewed CA therefore does not matter. If there is no valid chain, it returns the end of Validity.
func (s *Set) PeerExpiry() time.Time {
	ends := slices.Concat(s.chain, s.CAs)
	slices.SortFunc(ends, func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	for _, c := range ends {
		if s.verifyChain("", x509.ExtKeyUsageAny, c.NotAfter) == nil {
			return c.NotAfter
		}
	}
	_, until := s.Validity()
	return until
}

func (s *Set) verifyChain(host string, usage x509.ExtKeyUsage, at time.Time) error {
	_, err := s.chain[0].Verify(x509.VerifyOptions{
		DNSName: host, Roots: s.Pool, Intermediates: newCertPool(s.chain[1:]), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	return err
}
