package identity

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// Keys of the marks that keep a node from serving.
var (
	KeyRemoved  = []byte("stint/removed")  // set while the node knows that it is not a member
	KeyDiverged = []byte("stint/diverged") // says why the node's state must not be used
)

// markVersion is the first byte of a mark: a verdict of a node on itself, in the stable store. Its text follows. An empty
// value is no mark. Releases that do not know a mark's key ignore it, so it does not prevent a rollback.
const markVersion = 1

// EncodeMark returns the value to store for a mark.
func EncodeMark(text string) []byte { return append([]byte{markVersion}, text...) }

// ReadMark returns the text of a mark; "" if there is none.
func ReadMark(s raft.StableStore, key []byte) (string, error) {
	value, err := ReadString(s, key)
	if value == "" {
		return "", err
	}
	if value[0] != markVersion {
		return "", fmt.Errorf("%s in the log of Raft has version %d, and this stint reads version %d: start the newer stint that wrote it", key, value[0], markVersion)
	}
	return value[1:], nil
}
