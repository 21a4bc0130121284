package envoy

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func TestAppendMessageWithEachSizeOfLengthPrefix(t *testing.T) {
	for _, size := range []int{0, 1, 127, 128, 16383, 16384} {
		message := bytes.Repeat([]byte("m"), size)
		want := protowire.AppendBytes(protowire.AppendTag([]byte("earlier"), 3, protowire.BytesType), message)
		if got := appendMessage([]byte("earlier"), 3, func(b []byte) []byte { return append(b, message...) }); !bytes.Equal(got, want) {
			t.Errorf("%d bytes: got %.20q, want %.20q", size, got, want)
		}
	}
}
