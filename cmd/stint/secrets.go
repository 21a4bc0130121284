package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/transport"
)

// secrets are the passwords and the certificates, from the files that options name.
type secrets struct {
	password  string                  // "": none
	httpToken string                  // "": none
	certs     *transport.Certificates // nil: no TLS
}

// secrets reads them. The error is an *optionError.
func (c *Config) secrets() (with secrets, err error) {
	if with.password, err = c.Password(); err != nil {
		return with, err
	}
	if with.httpToken, err = c.HTTPToken(); err != nil {
		return with, err
	}
	with.certs, err = c.Certificates()
	return with, err
}

// maxPassword bounds the password file: a longer first line is surely another
// file given by mistake.
const maxPassword = 4096

// byteOrderMark is U+FEFF in UTF-8. Some editors begin every file with it; nobody sees it,
// and no client sends it.
const byteOrderMark = "\xef\xbb\xbf"

// Password returns the password that clients must give, "" for none. The error
// never contains the password or a part of the file.
func (c *Config) Password() (string, error) {
	password, _, err := c.passwordForms()
	return password, err
}

// passwordForms returns the password, and the undecoded form that firstLine describes.
func (c *Config) passwordForms() (password, raw string, err error) {
	if c.RequirepassFile == "" {
		return c.Requirepass, c.Requirepass, nil
	}
	return firstLine("requirepass-file", c.RequirepassFile, "password")
}

// HTTPToken returns the token that HTTP requests must have, "" for none. Spaces around it are dropped, as HTTP drops
// them from a header.
func (c *Config) HTTPToken() (string, error) {
	if c.HTTPTokenFile == "" {
		return "", nil
	}
	token, _, err := firstLine("http-token-file", c.HTTPTokenFile, "token")
	if token = strings.Trim(token, " \t\r"); err == nil && token == "" {
		err = &optionError{"http-token-file", "the first line of " + c.HTTPTokenFile + " is blank: it must hold the token"}
	}
	return token, err
}

// firstLine reads a secret from the file that an option names. raw differs from it only for a file in UTF-16: it is
// the undecoded line, which earlier releases take as the secret.
func firstLine(flag, path, secret string) (line, raw string, err error) {
	bad := func(format string, args ...any) (string, string, error) {
		return "", "", &optionError{flag, fmt.Sprintf(format, args...)}
	}
	f, err := os.Open(path)
	if err != nil {
		return bad("the %s cannot be read: %v", secret, err)
	}
	defer f.Close()
	// What follows the first line does not matter, and may be without end. UTF-16 takes up to twice the bytes.
	data, err := io.ReadAll(io.LimitReader(f, 2*int64(len(byteOrderMark)+maxPassword+len("\r\n"))))
	if err != nil {
		return bad("the %s cannot be read: %v", secret, err)
	}
	first := func(text string) string {
		text, _, _ = strings.Cut(text, "\n")
		return strings.TrimSuffix(text, "\r")
	}
	line, raw = first(string(server.DecodeText(data))), first(strings.TrimPrefix(string(data), byteOrderMark))
	switch {
	case line == "":
		return bad("the first line of %s is empty: it must hold the %s", path, secret)
	case len(line) > maxPassword:
		return bad("the first line of %s is longer than %d bytes: is it the right file?", path, maxPassword)
	}
	return line, raw, nil
}

// invisible describes what a secret contains that an editor does not show, or returns "". Such a secret is used as it
// is, because clients may send it so.
func invisible(secret string) string {
	switch {
	case !utf8.ValidString(secret) || strings.Contains(secret, "\x00"):
		return "is not text in UTF-8 or UTF-16"
	case strings.TrimRightFunc(secret, unicode.IsSpace) != secret:
		return "has trailing whitespace"
	case strings.TrimSpace(secret) != secret:
		return "has leading whitespace"
	case strings.ContainsFunc(secret, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "contains an invisible character"
	}
	return ""
}

// warnInvisible logs why clients that send the visible part of a secret will be refused.
func warnInvisible(what, secret string, log *slog.Logger) {
	if cause := invisible(secret); cause != "" {
		log.Warn(what + " " + cause + ": correct it, or clients must send exactly these bytes")
	}
}

// readPEM reads a file of certificates or a key.
func readPEM(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	return server.DecodeText(data), err
}

// readKeyPair is tls.LoadX509KeyPair with readPEM.
func readKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// warnReadable logs when every user of the machine can read a file with a secret. A group
// that may is on purpose: it is how a service reads what root owns, and systemd's
// credentials have mode 0440.
func warnReadable(what, path string, log *slog.Logger) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		log.Warn("other users of this machine can read "+what, "file", path, "mode", info.Mode().Perm().String())
	}
}
