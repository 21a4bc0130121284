package rulekey

import (
	"crypto/sha256"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// Secret is the kind of a part such as secret:X-Api-Key. Its key is the one that AppendPart writes for a long value
// of that header, whatever the value's length.
const Secret = "secret"

// AppendSecret is like AppendPart for the canonical value of a header, but always hashes the value.
func AppendSecret(key []byte, header, value string, last bool) []byte {
	key = append(append(key, "header:"...), header...)
	key = appendHash(key, value)
	if !last {
		key = append(key, ' ')
	}
	return key
}

// SecretPart returns the text before the "=" of a secret header in keys and in RULES FORMS, such as
// "header:X-Api-Key(sha256)".
func SecretPart(header string) string { return "header:" + header + hashMarker }

// SecretHeader returns the header's name in a result of SecretPart. ok is false for any other part.
func SecretHeader(part string) (header string, ok bool) {
	header, isHeader := strings.CutPrefix(part, "header:")
	header, isHashed := strings.CutSuffix(header, hashMarker)
	return header, isHeader && isHashed
}

// Hash returns the text that stands for a secret value of a header in keys: "(sha256)=" and 64 digits. Operators'
// commands send that text in place of the value.
func Hash(header, value string) string {
	canonical := caller.Prefix{}.AppendValue(nil, header, value)
	return string(appendHash(nil, string(canonical)))
}

// IsHash reports whether text is a result of Hash.
func IsHash(text string) bool {
	digits, ok := strings.CutPrefix(text, hashMarker+"=")
	return ok && len(digits) == 2*sha256.Size && strings.Trim(digits, "0123456789abcdef") == ""
}
