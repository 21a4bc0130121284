package server

import (
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxPassword bounds the password file: a longer first line is surely another
// file given by mistake.
const maxPassword = 4096

// byteOrderMark is U+FEFF in UTF-8. Some editors begin every file with it; nobody sees it,
// and no client sends it.
const byteOrderMark = "\xef\xbb\xbf"

// ReadSecret reads the first line of a file, as the server and the command line tools do. secret names it in errors,
// such as "password"; they contain no part of the file. raw differs from line only for a file in UTF-16: it is the
// undecoded line, which earlier releases take as the secret.
func ReadSecret(path, secret string) (line, raw string, err error) {
	bad := func(format string, args ...any) (string, string, error) { return "", "", fmt.Errorf(format, args...) }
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
	line, raw = first(string(DecodeText(data))), first(strings.TrimPrefix(string(data), byteOrderMark))
	switch {
	case line == "":
		return bad("the first line of %s is empty: it must hold the %s", path, secret)
	case len(line) > maxPassword:
		return bad("the first line of %s is longer than %d bytes: is it the right file?", path, maxPassword)
	}
	return line, raw, nil
}

// SecretWarning describes what a secret contains that an editor does not show, or returns "". Such a secret is used as it
// is, because clients may send it so.
func SecretWarning(secret string) string {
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

// ReadKeyPair is tls.LoadX509KeyPair for files in any encoding of DecodeText.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(DecodeText(cert), DecodeText(key))
}
