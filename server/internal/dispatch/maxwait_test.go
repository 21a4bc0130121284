package dispatch

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func TestARequestThatWouldWaitTooLongLeavesTheLocalShare(t *testing.T) {
	for _, line := range []string{"LEAK k 9 3/s", "LIMIT queue k", "LIMIT queue k ID a", "LIMITALL api k 1 queue k 1"} {
		n := newNode(t, policy.FailLocal, "POLICY SET queue leaky-bucket 9 3/s", "POLICY SET api 6 1/d")
		denials := 0
		n.Refused = func(uint8, []byte, policy.FailMode, int64) { denials++ }
		for _, step := range [][2]string{
			{"0", ":1 :3 :2 :0 :1000"}, {"0", ":0 :3 :2 :1000 :1000"}, {"600ms", ":0 :3 :2 :400 :1000"},
			{"600ms PEEK", ":0 :3 :2 :400 :1000"}, {"1s", ":1 :3 :1 :1000 :2000"},
		} {
			if strings.HasPrefix(line, "LIMITALL") && strings.HasSuffix(step[0], "PEEK") {
				continue
			}
			if got := n.ask(t, line+" MAXWAIT "+step[0]); !strings.Contains(got, step[1]) || strings.Contains(got, "+ok") {
				t.Errorf("%s MAXWAIT %s: %s, want %s", line, step[0], got, step[1])
			}
		}
		if denials != 2 {
			t.Errorf("%s: REFUSALS has heard of %d denials, want 2", line, denials)
		}
	}
}
