package digest

import (
	"bytes"
	"crypto/sha256"
	"testing"
)

func TestSum256HashesTheConcatenation(t *testing.T) {
	for _, size := range []int{0, 4000, 1, 55, 64} { // a long input must leave nothing for a shorter one
		text := bytes.Repeat([]byte{byte(size)}, size)
		if got, want := Sum256(text[:size/3], nil, text[size/3:]), sha256.Sum256(text); got != want {
			t.Errorf("%d bytes: got %x, want %x", size, got, want)
		}
	}
}
