package caller

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"testing"
)

// Hashed keys are stored, and clients compute them too. The values put every byte at every position of a hash.
func TestHashedKeysAreSHA256InLowerCaseHex(t *testing.T) {
	for i := range 4096 {
		value := "key-" + strconv.Itoa(i)
		want := fmt.Sprintf("api:(sha256)=%x", sha256.Sum256([]byte(value)))
		if got := AppendHash([]byte("api:"), value); string(got) != want {
			t.Fatalf("%s is hashed as %s, want %s", value, got, want)
		}
	}
}
