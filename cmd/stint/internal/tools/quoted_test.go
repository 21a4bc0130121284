package tools

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/operate"
)

func TestTheCallersWordsInAnErrorAreNotTheServers(t *testing.T) {
	d := newDesk(t, "POLICY SET quota calendar-window 1000 month")
	long := "upgrade-" + strings.Repeat("7", 200)
	d.want("grant quota:acme 5 --id "+long, "invalid id", "!need stint", "exit 1")
	d.want("grant quota:acme 5 --keep --id "+long, "invalid id", "!need stint", "exit 1")
	d.want("block quota:acme", "exit 0")
	for _, word := range []string{"upgrade", "x10", "KEEPBLOCK"} {
		d.want("override quota:acme x10 --keep-block --for "+word, "invalid time after FOR", "!all nodes", "exit 1")
	}
}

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
