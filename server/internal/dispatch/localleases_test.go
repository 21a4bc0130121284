package dispatch

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func TestAnUndecidedReleaseFreesALocalLease(t *testing.T) {
	const allowed, denied = "[:1 :1 :0 :0 :30000 +local ", "[:0 :1 :0 :30000 :30000 +local nil]"
	for end, frees := range map[string]bool{
		"RELEASE jobs:k a":                           true,
		"SETTLE jobs:k a 1":                          true,
		"SETTLE api:k a 0 jobs:k a 0":                true,
		"SETTLE jobs:k a 1 REPORT":                   false,
		"RELEASE jobs:k b":                           false,
		"RELEASE jobs:other a":                       false,
		"RENEW jobs:k a 1s":                          false,
		"SETTLE api:k a 0 jobs:k":                    false,
		"RELEASE " + strings.Repeat("k", 1e5) + " a": false,
	} {
		node := newNode(t, policy.FailLocal, "POLICY SET jobs concurrency 3 30s", "POLICY SET api 9 1/h")
		if got := node.ask(t, end); got != "error" {
			t.Errorf("%.40s, before any lease: %s", end, got)
		}
		node.ask(t, "LIMIT api k ID a")
		node.ask(t, "LIMIT jobs k ID a")
		if got := node.ask(t, end); got != "error" {
			t.Errorf("%.40s: %s", end, got)
		}
		if got, want := node.ask(t, "LIMIT jobs k ID c"), map[bool]string{true: allowed + "c]", false: denied}[frees]; got != want {
			t.Errorf("after %.40s: %s, want %s", end, got, want)
		}
	}
}

func TestAnUndecidedReleaseKeepsALocalReceipt(t *testing.T) {
	node := newNode(t, policy.FailLocal, "POLICY SET api 9 1/h")
	want := node.ask(t, "LIMITALL api k 1 ID a")
	node.ask(t, "RELEASE api:k a")
	node.ask(t, "SETTLE api:k a 0")
	if got := node.ask(t, "LIMITALL api k 1 ID a"); got != want {
		t.Errorf("the retry gets %s, want %s", got, want)
	}
}
