package input

import (
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxPassword is the maximum length of a password file's first line, in bytes. A longer line suggests that the
// wrong file was given.
const maxPassword = 4096

// ReadSecret reads the first line of a file, as the server and the command line tools do. secret is a label for
// error messages, such as "password". Errors never contain the file's content.
func ReadSecret(path, secret string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("the %s cannot be read: %v", secret, err)
	}
	defer f.Close()
	// Limit the read: only the first line matters, and the file may be endless. UTF-16 needs up to twice as many
	// bytes.
	data, err := io.ReadAll(io.LimitReader(f, 2*int64(len(byteOrderMark)+maxPassword+len("\r\n"))))
	if err != nil {
		return "", fmt.Errorf("the %s cannot be read: %v", secret, err)
	}
	text, err := Text(path, data)
	if err != nil {
		return "", err
	}
	line, _, _ := strings.Cut(string(text), "\n")
	line = strings.TrimSuffix(line, "\r")
	switch {
	case line == "":
		return "", fmt.Errorf("the first line of %s is empty: it must hold the %s", path, secret)
	case len(line) > maxPassword:
		return "", fmt.Errorf("the first line of %s is longer than %d bytes: is it the right file?", path, maxPassword)
	}
	return line, nil
}

// SecretWarning describes any invisible content in a secret, such as trailing whitespace, or returns "". The secret
// is still used unchanged, because clients may send exactly these bytes.
func SecretWarning(secret string) string {
	switch {
	case !utf8.ValidString(secret):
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

// ReadKeyPair is tls.LoadX509KeyPair for files in any encoding that Text supports.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
