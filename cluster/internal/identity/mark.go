package identity

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// Stable store keys of the markers that keep a node from serving.
var (
	KeyRemoved  = []byte("stint/removed")  // set while the node knows that it is not a member
	KeyDiverged = []byte("stint/diverged") // says why the node's state must not be used
)

// markVersion is the first byte of an encoded marker; the rest is text. A node stores markers about itself, such as
// "removed", in the stable store. An empty value means that the marker is not set. Older releases ignore unknown
// keys, so adding a marker does not prevent a rollback.
const markVersion = 1

// EncodeMark encodes text as a versioned marker value for the stable store.
func EncodeMark(text string) []byte { return append([]byte{markVersion}, text...) }

// ReadMark returns the text of the marker stored under key, or "" if the marker is not set.
func ReadMark(s raft.StableStore, key []byte) (string, error) {
	value, err := ReadString(s, key)
	if value == "" {
		return "", err
	}
	if value[0] != markVersion {
		return "", fmt.Errorf("%s in the Raft log has version %d, and this stint reads version %d: start the newer stint that wrote it", key, value[0], markVersion)
	}
	return value[1:], nil
}
