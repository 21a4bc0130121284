package caller

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/digest"
)

// WordList is a version of the list of words that mark the name of a credential. Which keys are hashed depends on the
// list, and stored rules keep their keys, so a new word needs a new version. The numbers are stored.
type WordList uint8

// Each version includes the earlier ones.
const (
	NoWords     WordList = 0 // up to release 0.9
	FirstWords  WordList = 1 // release 0.10
	KeyWords    WordList = 2 // release 0.11; in HTTP rules also the exact name "key"
	LatestWords          = KeyWords
)

var wordsAddedBy = [...][]string{
	FirstWords: {"authorization", "apikey", "token", "secret", "password", "session"},
	KeyWords:   {"authkey", "accesskey", "subscriptionkey"},
}

// NamesCredential is WordList.NamesCredential for the latest list.
func NamesCredential(name string) bool { return LatestWords.NamesCredential(name) }

// NamesCredential reports whether the name of a header, parameter or descriptor entry contains one of the list's
// words. It ignores case and punctuation, so X-Api-Key and accessToken both match.
func (l WordList) NamesCredential(name string) bool {
	letters := make([]byte, 0, 64) // on the stack, because Envoy's requests can bring names that no file has
	for i := range len(name) {
		if c := name[i] | 0x20; 'a' <= c && c <= 'z' {
			letters = append(letters, c)
		}
	}
	for _, words := range wordsAddedBy[:l+1] {
		for _, word := range words {
			if bytes.Contains(letters, []byte(word)) {
				return true
			}
		}
	}
	return false
}

// ParseWordList parses the number of a version. Unknown text, such as a later version, gives LatestWords.
func ParseWordList(text string) WordList {
	n, err := strconv.ParseUint(text, 10, 8)
	if err != nil {
		return LatestWords
	}
	return min(WordList(n), LatestWords)
}

// String returns the number of the version.
func (l WordList) String() string { return strconv.Itoa(int(l)) }

// HashMarker follows the name of a hashed part in a key.
const HashMarker = "(sha256)"

// AppendHash appends "(sha256)=" and the hash of value in hexadecimal.
func AppendHash(key []byte, value string) []byte {
	sum := digest.Sum256(unsafe.Slice(unsafe.StringData(value), len(value))) // unsafe avoids the copy that []byte(value) would make
	key = append(key, HashMarker+"="...)
	for i := 0; i < len(sum); i += 4 {
		key = binary.BigEndian.AppendUint64(key, hexDigits(binary.BigEndian.Uint32(sum[i:])))
	}
	return key
}

// hexDigits returns the eight lower-case hexadecimal digits of n, one in each byte. It converts all digits at once
// (SWAR), because every check that is keyed by a credential needs 64 of them.
func hexDigits(n uint32) uint64 {
	const eachByte = 0x01010101_01010101
	nibbles := uint64(n)
	nibbles = (nibbles | nibbles<<16) & 0x0000ffff_0000ffff
	nibbles = (nibbles | nibbles<<8) & 0x00ff00ff_00ff00ff
	nibbles = (nibbles | nibbles<<4) & 0x0f0f0f0f_0f0f0f0f
	isLetter := (nibbles + 6*eachByte) >> 4 & eachByte // adding 6 carries into the high nibble from 10 upwards
	return nibbles + '0'*eachByte + isLetter*('a'-'0'-10)
}
