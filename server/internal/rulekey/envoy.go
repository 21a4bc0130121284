package rulekey

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// entry is the shape of a descriptor's entry.
type entry interface{ ~struct{ Key, Value []byte } }

// maxDescriptor is the longest part of a descriptor that a key shows, bytes.
const maxDescriptor = 256

// Descriptor writes a descriptor of Envoy as a key: shop,plan=gold,user=7. Of a long one it keeps the beginning
// and adds a hash. Such a key is longer than any other, so each descriptor has its own key.
func Descriptor[E entry](domain []byte, entries []E) []byte {
	b := appendEscaped(make([]byte, 0, 64), domain)
	for i := range entries {
		e := struct{ Key, Value []byte }(entries[i])
		b = appendEscaped(append(b, ','), e.Key)
		b = appendEscaped(append(b, '='), e.Value)
	}
	if len(b) > maxDescriptor {
		hash := sha256.Sum256(b)
		b = hex.AppendEncode(append(b[:maxDescriptor], '#'), hash[:])
	}
	return b
}

// appendEscaped escapes the characters that separate parts.
func appendEscaped(b, part []byte) []byte {
	for _, c := range part {
		switch c {
		case ',', '=', '%':
			b = append(b, '%', "0123456789ABCDEF"[c>>4], "0123456789ABCDEF"[c&15])
		default:
			b = append(b, c)
		}
	}
	return b
}

// ParseDescriptor reads what Descriptor has written. whole is false if that has cut off the end.
func ParseDescriptor[E entry](key []byte) (domain []byte, entries []E, whole bool) {
	parts := strings.Split(string(key), ",")
	for _, part := range parts[1:] {
		k, v, _ := strings.Cut(part, "=")
		entries = append(entries, E{unescape(k), unescape(v)})
	}
	return unescape(parts[0]), entries, len(key) <= maxDescriptor
}

func unescape(s string) []byte {
	if plain, err := url.PathUnescape(s); err == nil {
		return []byte(plain)
	}
	return []byte(s)
}

// AppendDomain appends the name under which all inline limits of a domain are stored: @shop. Domains may end
// up with the same name, since each key has its domain too.
func AppendDomain(b, domain []byte) []byte {
	b = append(b, '@')
	name := len(b)
	for i := range min(len(domain), policy.MaxName) {
		c := domain[i]
		if c-'0' > 9 && c|0x20-'a' > 25 && c != '_' && c != '.' {
			c = '-'
		}
		b = append(b, c)
	}
	if policy.CheckName(b[name:]) != nil { // a reserved word
		b = append(b, '-')
	}
	return b
}

// EnvoyCounter returns the stored key of a descriptor under an inline limit. spec is that limit, and inFile the
// one that the rules have for the descriptor, or nil; they differ if the request brings its own.
//
// The key has no number that a file sets, and no count. But two routes may bring limits with different periods
// for one descriptor, and the shorter would keep resetting the longer. So a period other than the file's is
// part of the key.
func EnvoyCounter(domain, key, spec, inFile []byte) []byte {
	b := append(append(AppendDomain(make([]byte, 0, len(domain)+len(key)+8), domain), ':'), key...)
	if own := Period(spec); string(own) != string(Period(inFile)) {
		b = append(append(b, ','), own...)
	}
	return b
}

// Period returns the last part of an inline limit, or nil for the name of a policy.
func Period(spec []byte) []byte {
	for i := len(spec) - 1; i >= 0; i-- {
		if spec[i] == ':' {
			return spec[i+1:]
		}
	}
	return nil
}
