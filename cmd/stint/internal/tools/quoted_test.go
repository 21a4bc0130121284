package tools

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/operate"
)

func TestOnlyASidecarsErrorNamesAnUpstream(t *testing.T) {
	const text = "ERR this is a sidecar, which serves only limiter commands: send SCAN to its upstream a:1"
	for err, want := range map[error]bool{
		replyError(text): true,
		fmt.Errorf("look: %w", operate.Error(text)):    true,
		operate.Error("ERR invalid id '" + text + "'"): false,
		fmt.Errorf("%s has no override", text):         false,
	} {
		if got := rewordSidecarError(err); strings.Contains(got.Error(), "--addr of its upstream a:1") != want {
			t.Errorf("%v has become: %v", err, got)
		}
	}
}
