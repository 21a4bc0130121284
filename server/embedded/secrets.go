package embedded

import (
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/transport"
)

// secrets are the passwords and the certificates, from the files that options name.
type secrets struct {
	password  string                  // "": none
	httpToken string                  // "": none
	certs     *transport.Certificates // nil: no TLS
	raft      *raftTLS                // nil: no TLS
}

func (c *Config) secrets() (with secrets, err error) {
	if with.password, err = c.password(); err != nil {
		return with, err
	}
	if with.httpToken, err = c.httpToken(); err != nil {
		return with, err
	}
	if with.certs, err = c.certificates(); err != nil {
		return with, err
	}
	with.raft, err = c.raftTLS()
	return with, err
}

// warn logs what will make clients fail.
func (s *secrets) warn(log *slog.Logger) {
	warnInvisible("the password", s.password, log)
	warnInvisible("the HTTP token", s.httpToken, log)
	s.warnCertificates(time.Now(), log)
}

func (s *secrets) warnCertificates(now time.Time, log *slog.Logger) {
	if s.certs != nil {
		warnCertificate(s.certs.Info(), now, log)
	}
	if s.raft != nil {
		s.raft.warn(now, log)
	}
}

// password returns the password that clients must give, "" for none.
func (c *Config) password() (string, error) {
	if c.PasswordFile == "" {
		return c.Password, nil
	}
	password, _, err := server.ReadSecret(c.PasswordFile, "password")
	if err != nil {
		return "", bad("requirepass-file", "%v", err)
	}
	return password, nil
}

// httpToken returns the token that HTTP requests must have, "" for none. Spaces around it are dropped, as HTTP drops
// them from a header.
func (c *Config) httpToken() (string, error) {
	if c.HTTPTokenFile == "" {
		return "", nil
	}
	token, _, err := server.ReadSecret(c.HTTPTokenFile, "token")
	if err != nil {
		return "", bad("http-token-file", "%v", err)
	}
	if token = strings.Trim(token, " \t\r"); token == "" {
		return "", bad("http-token-file", "the first line of %s is blank: it must hold the token", c.HTTPTokenFile)
	}
	return token, nil
}

// warnInvisible logs why clients that send the visible part of a secret will be refused.
func warnInvisible(what, secret string, log *slog.Logger) {
	if cause := server.SecretWarning(secret); cause != "" {
		log.Warn(what + " " + cause + ": correct it, or clients must send exactly these bytes")
	}
}

// warnReadable logs when every user of the machine can read a file with a secret. A group
// that may is on purpose: it is how a service reads what root owns, and systemd's
// credentials have mode 0440.
func warnReadable(what, path string, log *slog.Logger) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		log.Warn("other users of this machine can read "+what, "file", path, "mode", info.Mode().Perm().String())
	}
}
