package embedded

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/watch"
)

// checkTLS validates the TLS options: a tls: address requires a certificate and a key, and TLS files require a tls:
// address.
func (c *Config) checkTLS() error {
	secure, all := "", c.redisAddrs()
	for _, p := range c.webPorts() {
		all = append(all, p.addr)
	}
	for _, a := range all {
		if secure == "" && strings.HasPrefix(a, tlsPrefix) {
			secure = a
		}
	}
	// A port cannot serve both TLS and plaintext.
	for _, a := range c.Addrs {
		bare := strings.TrimPrefix(a, tlsPrefix)
		if _, port, _ := net.SplitHostPort(bare); bare != a && port != "0" && slices.Contains(c.Addrs, bare) {
			return &optionError{"addr", bare + " is given with and without TLS: one of them needs another port"}
		}
	}
	switch {
	case secure == "" && (c.TLSCert != "" || c.TLSKey != "" || c.TLSCA != ""):
		flag := "tls-cert"
		if c.TLSCert == "" {
			flag = "tls-key"
			if c.TLSKey == "" {
				flag = "tls-ca"
			}
		}
		return &optionError{flag, "no address has TLS: give one as --addr tls:host:port, like tls:0.0.0.0:6390, or begin --http-addr, --grpc-addr or --admin-addr with tls:"}
	case secure != "" && c.TLSCert == "":
		return &optionError{"tls-cert", "a certificate is needed for " + secure + ": give the certificate file, and the private key file with --tls-key"}
	case secure != "" && c.TLSKey == "":
		return &optionError{"tls-key", "the private key file for --tls-cert is required"}
	}
	return nil
}

// loadCertificates reads the TLS files. It returns nil if no address uses TLS.
func (c *Config) loadCertificates() (*certs.Certificates, error) {
	if c.TLSCert == "" {
		return nil, nil
	}
	certs, err := certs.Load(certs.Files{Cert: c.TLSCert, Key: c.TLSKey, CA: c.TLSCA})
	if err != nil {
		return nil, certificateError(err)
	}
	return certs, nil
}

// certificateError converts an error about a TLS file into an optionError that names the file's flag.
func certificateError(err error) error {
	if file, ok := errors.AsType[*certs.Error](err); ok {
		return &optionError{"tls-" + file.File, file.Error()}
	}
	return err
}

// logCertificate logs the certificate that clients see from now on.
func logCertificate(msg string, i certs.Info, log *slog.Logger) {
	clients := "need no certificate"
	if i.ClientCAs > 0 {
		clients = "must show a certificate"
	}
	log.Info(msg, "names", strings.Join(i.Names, " "), "valid_from", formatUTC(i.NotBefore), "valid_until", formatUTC(i.NotAfter), "clients", clients)
}

// warnCertificateValidity warns if the certificate is not valid yet, has expired or expires soon.
func warnCertificateValidity(i certs.Info, now time.Time, log *slog.Logger) {
	switch left := i.NotAfter.Sub(now); {
	case now.Before(i.NotBefore):
		log.Warn("the TLS certificate is not valid yet: clients will reject it until valid_from, unless this machine's clock is wrong", "valid_from", formatUTC(i.NotBefore))
	case left <= 0:
		log.Warn("the TLS certificate has expired: clients reject it; replace the --tls-cert file and send SIGHUP", "valid_until", formatUTC(i.NotAfter))
	case left < health.CertificateNotice:
		log.Warn("the TLS certificate expires soon: replace the --tls-cert file and send SIGHUP", "valid_until", formatUTC(i.NotAfter), "days_left", int(left/(24*time.Hour)))
	}
}

func formatUTC(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func (s *secrets) warnCertificateProblems(now time.Time, log *slog.Logger) {
	if s.certs != nil {
		warnCertificateValidity(s.certs.Info(), now, log)
	}
	if s.raft != nil {
		s.raft.warnIfInvalidOrExpiring(now, log)
	}
}

func (s *Server) reloadCertificates(_ context.Context, a watch.Attempt) error {
	certs := s.secrets.certs
	err := a.Confirm() // confirm before reading, because Certificates.Reload puts the files into use as soon as it has read them
	if err == nil {
		err = certificateError(certs.Reload())
	}
	if err != nil {
		a.Failed("the TLS files are not taken over: the reload failed, and the previous ones stay in use", s.log, s.cfg.rewordError(err))
	} else {
		logCertificate(a.Say("the TLS files are read again; new connections use them"), certs.Info(), s.log)
	}
	if err == nil || !a.Retry {
		warnCertificateValidity(certs.Info(), time.Now(), s.log)
		warnIfWorldReadable("the TLS key", s.cfg.TLSKey, s.log)
	}
	return err
}
