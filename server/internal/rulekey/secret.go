package rulekey

import (
	"bytes"
	"crypto/sha256"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// credentialWords mark the name of a credential. Which keys are hashed depends on them, so a new word would need a
// format level.
var credentialWords = []string{"authorization", "apikey", "token", "secret", "password", "session"}

// NamesCredential reports whether the name of a header, parameter or descriptor entry contains one of
// credentialWords. It ignores case and punctuation, so X-Api-Key and accessToken both match.
func NamesCredential(name string) bool {
	letters := make([]byte, 0, 64) // on the stack, because Envoy's requests can bring names that no file has
	for i := range len(name) {
		if c := name[i] | 0x20; 'a' <= c && c <= 'z' {
			letters = append(letters, c)
		}
	}
	for _, word := range credentialWords {
		if bytes.Contains(letters, []byte(word)) {
			return true
		}
	}
	return false
}

// AppendSecret is like AppendPart, but hashes the value whatever its length. value must be in canonical form.
func AppendSecret(key []byte, part, value string, last bool) []byte {
	key = appendHash(append(key, part...), value)
	if !last {
		key = append(key, ' ')
	}
	return key
}

// SecretPart returns the text before the "=" of a hashed part in keys and in RULES FORMS, such as
// "header:X-Api-Key(sha256)" for "header:X-Api-Key".
func SecretPart(part string) string { return part + hashMarker }

// CutSecret is the inverse of SecretPart. isHashed is false for any other text, which is returned unchanged.
func CutSecret(text string) (part string, isHashed bool) { return strings.CutSuffix(text, hashMarker) }

// HasPlainCredential reports whether a key, without its policy, has a part unhashed. part is like "header:X-Api-Key",
// or is a result of EntryPart. AnyEntry stands for every entry that names a credential.
func HasPlainCredential(key []byte, part string) bool {
	domain, name, isEntry := strings.Cut(part, ",")
	if !isEntry {
		_, rest, _ := bytes.Cut(key, []byte(part))
		hasLength := len(rest) > 1 && rest[0] == '(' && rest[1]-'0' <= 9
		return hasLength || bytes.HasPrefix(rest, []byte("="))
	}
	entries, inDomain := strings.CutPrefix(string(key), domain+",")
	if !inDomain {
		return false
	}
	for entry := range strings.SplitSeq(entries, ",") {
		got, _, _ := strings.Cut(entry, "=")
		_, isHashed := CutSecret(got)
		if got == name || (name == AnyEntry && !isHashed && NamesCredential(got)) {
			return true
		}
	}
	return false
}

// Hash returns the text that follows a hashed part in keys: "(sha256)=" and 64 digits. part is like "header:X-Api-Key"
// or "query:token", or is the key of a descriptor entry. value is as a caller sends it. Operators' commands send the
// result in place of the value.
func Hash(part, value string) string {
	switch {
	case FromURI(part):
		value = Value(part, value)
	case strings.HasPrefix(part, "cookie:"):
		value, _ = caller.Unquote(value)
		value = string(AppendCookie(nil, value))
	default:
		value = string(caller.Prefix{}.AppendValue(nil, strings.TrimPrefix(part, "header:"), value))
	}
	return string(appendHash(nil, value))
}

// IsHash reports whether text is a result of Hash.
func IsHash(text string) bool {
	digits, ok := strings.CutPrefix(text, hashMarker+"=")
	return ok && len(digits) == 2*sha256.Size && strings.Trim(digits, "0123456789abcdef") == ""
}
