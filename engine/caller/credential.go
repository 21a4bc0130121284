package caller

import (
	"bytes"
	"encoding/hex"
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/digest"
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

// HashMarker follows the name of a hashed part in a key.
const HashMarker = "(sha256)"

// AppendHash appends "(sha256)=" and the hash of value in hexadecimal.
func AppendHash(key []byte, value string) []byte {
	sum := digest.Sum256(unsafe.Slice(unsafe.StringData(value), len(value))) // unsafe avoids the copy that []byte(value) would make
	return hex.AppendEncode(append(key, HashMarker+"="...), sum[:])
}
