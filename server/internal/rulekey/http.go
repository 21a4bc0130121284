// Package rulekey spells the keys that rules count by. They are stored, so their form never changes.
package rulekey

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"net/netip"
	"strconv"
	"strings"
)

// maxPart is the longest part of a key that is kept unchanged, bytes. Longer ones, like tokens, are hashed.
const maxPart = 64

const hashed = "(sha256)"

// AppendPart appends a part of an HTTP request, such as ip or header:X-Api-Key, with its value. Requests that
// differ in a part have different keys, because all parts but the last have their length.
func AppendPart(key []byte, part, value string, last bool) []byte {
	key = append(key, part...)
	if len(value) > maxPart {
		sum := sha256.Sum256([]byte(value))
		key, value = append(key, hashed...), hex.EncodeToString(sum[:])
	} else if !last {
		key = append(strconv.AppendInt(append(key, '('), int64(len(value)), 10), ')')
	}
	if key = append(append(key, '='), value...); !last {
		key = append(key, ' ')
	}
	return key
}

// CutPart cuts off what AppendPart has written for this part. ok is false if the key begins otherwise.
func CutPart(key []byte, part string, last bool) (rest []byte, ok bool) {
	head, rest, found := bytes.Cut(key, []byte("="))
	length, named := strings.CutPrefix(string(head), part)
	if !found || !named {
		return nil, false
	}
	if last {
		return nil, length == "" || length == hashed && len(rest) == 2*sha256.Size
	}
	n, err := strconv.ParseUint(strings.Trim(length, "()"), 10, 8)
	if length == hashed {
		n, err = 2*sha256.Size, nil
	}
	if err != nil || length[0] != '(' || int(n) >= len(rest) || rest[n] != ' ' {
		return nil, false
	}
	return rest[n+1:], true
}

// Address returns the part of an address that one caller cannot change. For IPv6 that is the network, because
// everybody has 2^64 addresses.
func Address(a netip.Addr) string {
	if a.Is6() {
		network, _ := a.Prefix(64) // it always has 64 bits
		return network.String()
	}
	return a.String()
}

// NamesAddress reports whether a header or a descriptor's entry of this name carries the caller's address, as
// X-Real-Ip, client_ip and remote_address do. The value cannot tell: an API key may look like an address.
func NamesAddress(name string) bool {
	for _, end := range [...]string{"-ip", "_ip", "clientip", "remote_address", "remote_addr", "forwarded-for", "forwarded_for", "external-address"} {
		if len(name) >= len(end) && strings.EqualFold(name[len(name)-len(end):], end) {
			return !namesDestination(name)
		}
	}
	return strings.EqualFold(name, "ip")
}

// namesDestination reports whether a name is like dest_ip. If that counted as the caller's address, exempting the
// internal network would exempt every request to it.
func namesDestination(name string) bool {
	for word := range strings.FieldsFuncSeq(name, func(c rune) bool { return c == '-' || c == '_' || c == '.' }) {
		for _, other := range [...]string{"destination", "dest", "dst", "target", "server", "upstream", "backend", "local"} {
			if strings.EqualFold(word, other) {
				return true
			}
		}
	}
	return false
}
