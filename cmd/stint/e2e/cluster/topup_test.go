//go:build unix

package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestATopUpTakesNothingAway(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := calendarShell(b)
		want := func(key, override string) {
			t.Helper()
			if got := fmt.Sprint(s.node.Must("OVERRIDE", "GET", "plan", key)); !strings.Contains(got, override) {
				t.Errorf("%s has %s, want %s", key, got, override)
			}
		}
		s.script("POLICY SET plan calendar-window 100 month", "OVERRIDE SET plan big 5000 month NOTE contract",
			"OVERRIDE SET plan trial 200 month FOR 1h", "OVERRIDE SET plan thief BLOCK", "OVERRIDE SET plan free OPEN", "OVERRIDE SET plan late DAY 15")
		s.want(1, "would end with the addition", "override", "plan:big", "+500", "--for", "1h")
		s.want(1, "is blocked", "override", "plan:thief", "+1")
		s.want(1, "is exempt", "override", "plan:free", "+1")
		for _, key := range []string{"big", "trial", "late", "new"} {
			s.want(0, "", "override", "plan:"+key, "+1")
		}
		want("big", "5001 month override_ms -1 note contract")
		want("trial", "201 month override_ms 3600000")
		want("late", "101 month DAY 15")
		want("new", "101 month override_ms -1")
		want("thief", "BLOCK")
		s.want(0, "does not come back", "override", "plan:big", "x2", "--for", "1h")
	})
}
