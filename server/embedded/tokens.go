package embedded

import (
	"cmp"
	"context"
	"log/slog"
	"strings"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/httpapi"
	"github.com/stint-dev/stint/server/internal/watch"
)

// httpTokens are the tokens that HTTP and gRPC accept. A token is "" if its option is not set.
type httpTokens struct{ current, previous string }

// loadHTTPTokens reads the current token's file, and then the previous token's. A rotation writes the files in the
// opposite order, so a concurrent read finds the old token in at least one of them.
func (c *Config) loadHTTPTokens() (tokens httpTokens, err error) {
	tokens.current, err = readToken("http-token-file", c.HTTPTokenFile)
	if err != nil {
		return tokens, err
	}
	tokens.previous, err = readToken("http-previous-token-file", c.HTTPPreviousTokenFile)
	return tokens, err
}

// readToken reads a token file. It trims the whitespace around the token, as HTTP does for header values.
func readToken(flag, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	token, err := input.ReadSecret(path, "token")
	if err != nil {
		return "", optionErrorf(flag, "%v", err)
	}
	token = strings.Trim(token, " \t\r")
	if token == "" {
		return "", optionErrorf(flag, "the first line of %s is blank: it must hold the token", path)
	}
	return token, nil
}

// applyTo replaces the tokens that h accepts. The gRPC port uses the same tokens.
func (t httpTokens) applyTo(h *httpapi.Handler) {
	(*acl.Secrets)(&h.Token).Replace([]byte(t.current), []byte(t.previous))
}

func (t httpTokens) warnInvisibleChars(log *slog.Logger) {
	warnInvisibleChars("the HTTP token", t.current, log)
	warnInvisibleChars("the previous HTTP token", t.previous, log)
}

// reloadTokens loads both files or neither, so that a token which moves from one file to the other stays valid.
func (s *Server) reloadTokens(_ context.Context, a watch.Attempt) error {
	tokens, err := s.cfg.loadHTTPTokens()
	if err == nil {
		err = rejectPlaceholderSecret(a, "http-token-file", s.cfg.HTTPTokenFile, tokens.current)
	}
	if err == nil && tokens.previous != "" {
		err = rejectPlaceholderSecret(a, "http-previous-token-file", s.cfg.HTTPPreviousTokenFile, tokens.previous)
	}
	if err = cmp.Or(a.Confirm(), err); err != nil {
		a.Failed("the HTTP token file is rejected, the previous token stays in use", s.log, s.cfg.rewordError(err))
		return err
	}
	tokens.warnInvisibleChars(s.log)
	warnIfWorldReadable("the HTTP token", s.cfg.HTTPTokenFile, s.log)
	warnIfWorldReadable("the previous HTTP token", s.cfg.HTTPPreviousTokenFile, s.log)
	tokens.applyTo(s.checks)
	s.log.Info(a.Say("the HTTP token is read again"), "file", s.cfg.HTTPTokenFile)
	return nil
}
