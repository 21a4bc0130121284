package rulekey

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// entry is the type constraint for an entry of an Envoy descriptor.
type entry interface{ ~struct{ Key, Value []byte } }

// maxDescriptor is the maximum number of descriptor bytes that appear verbatim in a key.
const maxDescriptor = 256

// Descriptor encodes an Envoy descriptor as a key, such as "shop,plan=gold,user=7". A long key is truncated, and a
// hash of the full key is appended. Truncated keys are longer than all other keys, so the two kinds cannot collide.
func Descriptor[E entry](domain []byte, entries []E) []byte {
	return AppendDescriptor(make([]byte, 0, 64), domain, entries, 0)
}

// AppendDescriptor appends the result of Descriptor to b, but writes the hashed entries like "api_key(sha256)=HEX".
func AppendDescriptor[E entry](b, domain []byte, entries []E, hashed EntrySet) []byte {
	begin := len(b)
	b = appendEscaped(b, domain)
	for i := range entries {
		e := struct{ Key, Value []byte }(entries[i])
		b = appendEscaped(append(b, ','), e.Key)
		if hashed.Has(i) {
			b = appendEntryHash(b, e.Value)
		} else {
			b = appendEscaped(append(b, '='), e.Value)
		}
	}
	if len(b)-begin > maxDescriptor {
		hash := sha256.Sum256(b[begin:])
		b = hex.AppendEncode(append(b[:begin+maxDescriptor], '#'), hash[:])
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

// ParseDescriptor decodes a key written by Descriptor. whole is false if the key was truncated.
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

// AppendDomain appends the name under which all inline limits of a domain are stored, such as "@shop" for the
// domain "shop". Different domains may map to the same name, which is safe because each key also contains its
// domain.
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
	if policy.CheckName(b[name:]) != nil { // the name is a reserved word
		b = append(b, '-')
	}
	return b
}

// EnvoyCounter returns the stored key for a descriptor's inline limit. spec is the limit to enforce, and inFile is
// the descriptor's limit in the rules file, or nil. The two differ if the request carries its own limit.
//
// The key never includes the limit's request count. It includes the period only if that differs from the file's
// period. Two routes may send different periods for one descriptor, and on a shared counter the shorter period
// would keep resetting the longer.
func EnvoyCounter(domain, key, spec, inFile []byte) []byte {
	return AppendEnvoyCounter(make([]byte, 0, len(domain)+len(key)+8), domain, key, spec, inFile)
}

// AppendEnvoyCounter appends the result of EnvoyCounter to b.
func AppendEnvoyCounter(b, domain, key, spec, inFile []byte) []byte {
	b = append(append(AppendDomain(b, domain), ':'), key...)
	if own := Period(spec); string(own) != string(Period(inFile)) {
		b = append(append(b, ','), own...)
	}
	return b
}

// Period returns the period of an inline limit (the text after the last colon), or nil if spec is a policy name.
func Period(spec []byte) []byte {
	colon := bytes.LastIndexByte(spec, ':')
	if colon < 0 {
		return nil
	}
	return spec[colon+1:]
}
