package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/watch"
)

// secrets holds the passwords, users, tokens and certificates loaded from the configured files.
type secrets struct {
	password string // "": none
	users    *acl.Users
	tokens   httpTokens
	certs    *certs.Certificates // nil: no TLS
	raft     *raftTLS            // nil: no TLS

	upstreamPassword string      // "": none
	upstreamTLS      *tls.Config // used for upstream addresses with the prefix tls:
}

func (c *Config) loadSecrets(log *slog.Logger) (loaded secrets, err error) {
	loaded.password, err = c.loadPassword()
	if err != nil {
		return loaded, err
	}
	loaded.users, err = c.loadUsers(log)
	if err != nil {
		return loaded, err
	}
	loaded.tokens, err = c.loadHTTPTokens()
	if err != nil {
		return loaded, err
	}
	loaded.certs, err = c.loadCertificates()
	if err != nil {
		return loaded, err
	}
	loaded.upstreamPassword, err = c.loadUpstreamPassword()
	if err != nil {
		return loaded, err
	}
	loaded.upstreamTLS, err = c.loadUpstreamTLS()
	if err != nil {
		return loaded, err
	}
	loaded.raft, err = c.loadRaftTLS()
	return loaded, err
}

// logWarnings warns about secrets and certificates that may make clients fail.
func (s *secrets) logWarnings(log *slog.Logger) {
	warnInvisibleChars("the password", s.password, log)
	s.tokens.warnInvisibleChars(log)
	warnInvisibleChars("the upstream's password", s.upstreamPassword, log)
	s.warnCertificateProblems(time.Now(), log)
}

// loadPassword returns the password that clients must give, "" for none.
func (c *Config) loadPassword() (string, error) {
	if c.PasswordFile == "" {
		return c.Password, nil
	}
	password, err := input.ReadSecret(c.PasswordFile, "password")
	if err != nil {
		return "", optionErrorf("requirepass-file", "%v", err)
	}
	return password, nil
}

func (s *Server) reloadPassword(_ context.Context, a watch.Attempt) error {
	password, err := s.cfg.loadPassword()
	// If the watcher sees the file rewritten with the same password, keep any password set by CONFIG SET.
	same := a.Trigger == watch.Change && password == s.filePassword
	if err == nil && !same {
		err = rejectPlaceholderSecret(a, "requirepass-file", s.cfg.PasswordFile, password)
	}
	if err = cmp.Or(a.Confirm(), err); err != nil {
		a.Failed("the password file is rejected, the previous password stays in use", s.log, s.cfg.rewordError(err))
		return err
	}
	s.filePassword = password
	if same || !s.redis.SetPassword(password) {
		s.log.Info(a.Say("the password is the same"), "file", s.cfg.PasswordFile)
		return nil
	}
	warnInvisibleChars("the password", password, s.log)
	warnIfWorldReadable("the password file", s.cfg.PasswordFile, s.log)
	s.log.Info(a.Say("the password has changed; clients that are already authenticated stay connected"), "file", s.cfg.PasswordFile)
	return nil
}

// rejectPlaceholderSecret returns an error if the file watcher has read a blank line or a template comment such as
// "# Managed by …", which would be an easily guessed secret. A secret that begins with # but contains no space is
// accepted, because it may have been generated.
func rejectPlaceholderSecret(a watch.Attempt, flag, path, secret string) error {
	line := strings.TrimSpace(secret)
	if a.Trigger == watch.Change && (strings.Trim(line, "#") == "" || (line[0] == '#' && strings.ContainsAny(line, " \t"))) {
		return optionErrorf(flag, "the first line of %s is blank or a comment: it must hold the secret", path)
	}
	return nil
}

// warnInvisibleChars warns if a secret contains invisible characters, because clients that send only the visible
// part will be rejected.
func warnInvisibleChars(what, secret string, log *slog.Logger) {
	if cause := input.SecretWarning(secret); cause != "" {
		log.Warn(what + " " + cause + ": correct it, or clients must send exactly these bytes")
	}
}

// warnIfWorldReadable warns if every user of the machine can read a secret file. Group-readable files are accepted:
// that is how a service reads files owned by root, and systemd's credentials have mode 0440.
func warnIfWorldReadable(what, path string, log *slog.Logger) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		log.Warn("other users of this machine can read "+what, "file", path, "mode", info.Mode().Perm().String())
	}
}
