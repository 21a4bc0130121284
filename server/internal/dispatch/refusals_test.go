package dispatch

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// TestFailureModesReportWhomTheyRefuse fails when a refusal is not reported once, or anything else is.
func TestFailureModesReportWhomTheyRefuse(t *testing.T) {
	for _, c := range []struct{ line, closed, local string }{
		{"THROTTLE k 9 1/m 4", "k 1000", "k 1000"}, // a third of 9 is 3
		{"THROTTLE k 9 1/m 3", "k 1000", ""},
		{"THROTTLE k 9 1/m 4 PEEK", "", ""},
		{"THROTTLE k 9 1/m 0", "k 1000", ""},
		{"THROTTLE k 9 1/m 0 ATMOST", "k 1000", ""},
		{"LIMITALL p a 0", "p:a 1000", ""},
		{"THROTTLE k 9 1/m 4 FORCE", "k 1000", ""},
		{"CL.THROTTLE k 8 1 60 10", "k 1000", "k -1"},
		{"LEAK k 9 1/m 4", "k 1000", "k 1000"},
		{"WINDOW k 9 1m 4", "k 1000", "k 1000"},
		{"ACQUIRE k 9 30 4 ID a", "k 1000", "k 1000"},
		{"LIMIT p k 4", "p:k 1000", "p:k 1000"},
		{"LIMIT watch k 4", "", ""},
		{"LIMITALL p a 4 p b 3", "p:a 1000 p:b 1000", "p:a 1000"},
		{"RELEASE k a", "", ""},
	} {
		for mode, want := range map[policy.FailMode]string{policy.FailClosed: c.closed, policy.FailLocal: c.local, policy.FailOpen: ""} {
			n, got := newNode(t, mode, "POLICY SET p token-bucket 9 1/m", "POLICY SET watch token-bucket 9 1/m SHADOW"), ""
			n.Refused = func(db uint8, key []byte, by policy.FailMode, waitMs int64) {
				if db != 0 || by != mode {
					t.Errorf("database %d, mode %v", db, by)
				}
				if got != "" {
					got += " "
				}
				got += fmt.Sprintf("%s %d", key, waitMs)
			}
			n.ask(t, c.line)
			if got != want {
				t.Errorf("--fail %s, %s: %q is reported, want %q", mode, c.line, got, want)
			}
		}
	}
}
