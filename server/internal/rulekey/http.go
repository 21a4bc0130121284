// Package rulekey derives the counter keys of HTTP and Envoy rules. They are stored, so their format never changes.
package rulekey

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
	"unsafe"
)

// maxPart is the longest part of a key that is kept unchanged, bytes. Longer ones, like tokens, are hashed.
const maxPart = 64

const hashMarker = "(sha256)"

// All is the whole key of a rule that counts all its requests together. It has no value and no other parts.
const All = "all"

// AppendPart appends a part of an HTTP request, such as ip or header:X-Api-Key, with its value. Requests that
// differ in a part have different keys, because all parts but the last have their length.
func AppendPart(key []byte, part, value string, last bool) []byte {
	key = append(key, part...)
	if len(value) > maxPart {
		sum := sha256.Sum256(unsafe.Slice(unsafe.StringData(value), len(value))) // a conversion would copy it
		key = hex.AppendEncode(append(key, hashMarker+"="...), sum[:])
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

// AppendCanonical appends the one spelling of a decoded parameter, so that a caller gets no second counter for
// what a backend may take for the same value. It is in lower case, has + for a space, and has no space around
// it and no zeros in front of a number. Only an empty value stays empty.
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

// Value returns a value as a part of that name is counted: an operator may spell it as callers do.
func Value(part, value string) string {
	if !FromURI(part) {
		return value
	}
	if i := strings.IndexByte(value, ';'); i > 0 && strings.HasPrefix(part, "param:") {
		value = value[:i]
	}
	return string(AppendCanonical(nil, value))
}

// CutPart cuts off what AppendPart has written for this part. ok is false if the key begins otherwise.
func CutPart(key []byte, part string, last bool) (rest []byte, ok bool) {
	if part == All {
		return nil, string(key) == All
	}
	head, rest, found := bytes.Cut(key, []byte("="))
	length, named := strings.CutPrefix(string(head), part)
	if !found || !named {
		return nil, false
	}
	if last {
		return nil, length == "" || (length == hashMarker && len(rest) == 2*sha256.Size)
	}
	n, err := strconv.ParseUint(strings.Trim(length, "()"), 10, 8)
	if length == hashMarker {
		n, err = 2*sha256.Size, nil
	}
	if err != nil || length[0] != '(' || int(n) >= len(rest) || rest[n] != ' ' {
		return nil, false
	}
	return rest[n+1:], true
}
