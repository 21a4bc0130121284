// Package rulekey derives the counter keys of HTTP and Envoy rules. They are stored, so their format never changes.
package rulekey

import (
	"bytes"
	"crypto/sha256"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/stint-dev/stint/engine/caller"
)

// maxPart is the maximum length in bytes of a value that appears verbatim in a key. Longer values, such as tokens,
// are hashed.
const maxPart = 64

// All is the whole key of a rule that counts all its requests together. It has no value and no other parts.
const All = "all"

// AppendPart appends a part of an HTTP request, such as ip or header:X-Api-Key, with its value. Requests that
// differ in a part have different keys, because all values but the last are length-prefixed or hashed.
func AppendPart(key []byte, part, value string, last bool) []byte {
	key = append(key, part...)
	if len(value) > maxPart {
		key = caller.AppendHash(key, value)
	} else {
		if !last {
			key = append(strconv.AppendInt(append(key, '('), int64(len(value)), 10), ')')
		}
		key = append(append(key, '='), value...)
	}
	if !last {
		key = append(key, ' ')
	}
	return key
}

// FromURI reports whether a part, such as query:user, is a parameter of the query or the path.
func FromURI(part string) bool {
	return strings.HasPrefix(part, "query:") || strings.HasPrefix(part, "param:")
}

// AppendCanonical appends the canonical form of a decoded parameter, so that a caller cannot get a second counter
// for a value that a backend may treat as equal. It lowercases the value, trims surrounding space, replaces inner
// spaces with +, and strips leading zeros from a number. A non-empty value never becomes empty.
func AppendCanonical(dst []byte, value string) []byte {
	trimmed := strings.TrimFunc(value, func(c rune) bool { return c <= ' ' || c == '+' || unicode.IsSpace(c) })
	if trimmed == "" && value != "" {
		return append(dst, '+')
	}
	if !strings.ContainsFunc(trimmed, func(c rune) bool { return c < '0' || c > '9' }) {
		for len(trimmed) > 1 && trimmed[0] == '0' {
			trimmed = trimmed[1:]
		}
	}
	for _, c := range trimmed {
		if c == ' ' {
			c = '+'
		}
		dst = utf8.AppendRune(dst, unicode.ToLower(c))
	}
	return dst
}

// Value converts a query or path parameter to the canonical form used in keys, so that operators can type it as
// callers send it. Values of other key parts are returned unchanged.
func Value(part, value string) string {
	if !FromURI(part) {
		return value
	}
	if i := strings.IndexByte(value, ';'); i > 0 && strings.HasPrefix(part, "param:") {
		value = value[:i]
	}
	return string(AppendCanonical(nil, value))
}

// CutPart removes the prefix that AppendPart wrote for this part, and returns the rest of key. ok is false if key
// does not begin with that part. A part from SecretPart matches only a hashed value.
func CutPart(key []byte, part string, last bool) (rest []byte, ok bool) {
	if part == All {
		return nil, string(key) == All
	}
	head, rest, found := bytes.Cut(key, []byte("="))
	part, secret := strings.CutSuffix(part, caller.HashMarker)
	length, named := strings.CutPrefix(string(head), part)
	if !found || !named || (secret && !IsHash(length+"="+string(rest[:min(len(rest), 2*sha256.Size)]))) {
		return nil, false
	}
	if last {
		return nil, length == "" || (length == caller.HashMarker && len(rest) == 2*sha256.Size)
	}
	n, err := strconv.ParseUint(strings.Trim(length, "()"), 10, 8)
	if length == caller.HashMarker {
		n, err = 2*sha256.Size, nil
	}
	if err != nil || length[0] != '(' || int(n) >= len(rest) || rest[n] != ' ' {
		return nil, false
	}
	return rest[n+1:], true
}
