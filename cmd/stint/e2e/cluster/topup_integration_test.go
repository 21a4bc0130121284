//go:build integration && unix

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
		s.want(0, "has blocked", "override", "plan:thief", "+1")
		s.want(1, "is exempt", "override", "plan:free", "+1")
		for _, key := range []string{"big", "trial", "late", "new"} {
			s.want(0, "", "override", "plan:"+key, "+1")
		}
		want("big", "5000 month override_ms -1 note contract")
		want("trial", "200 month override_ms 3600000")
		want("late", "override_day 15")
		for key, limit := range map[string]int64{"big": 5001, "trial": 201, "late": 101, "new": 101} {
			wantInReply(t, s.node, "LIMIT plan "+key+" PEEK", fmt.Sprint("[1 ", limit, " "))
		}
		want("thief", "override BLOCK")
		s.want(0, "5,501 a month", "override", "plan:big", "+500", "--for", "1h")
	})
}

// Whoever follows what the CLI prints gets a paid quota or a block back after a temporary change.
func TestThePrintedCommandEndsOnlyTheChange(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := calendarShell(b)
		s.script("POLICY SET plan calendar-window 100 month")
		get := func() string { return fmt.Sprint(s.node.Must("OVERRIDE", "GET", "plan", "k")) }
		for _, old := range []string{"5000 month NOTE -contract", "5000 month TZ Asia/Tokyo DAY 15", "50 day", "BLOCK NOTE unpaid", "BLOCK FOR 3d", "600 month FOR 3d"} {
			for _, change := range []string{"override plan:k x9 --for 1h", "override plan:k open --for 1h", "block plan:k --for 1h"} {
				if strings.HasPrefix(old, "BLOCK") && strings.HasPrefix(change, "block") {
					continue // no command ends only one of two blocks
				}
				s.script("OVERRIDE DEL plan k", "OVERRIDE DEL plan k BLOCK", "OVERRIDE SET plan k "+old)
				want := get()
				_, end, _ := strings.Cut(s.want(0, "To end it", strings.Fields(change)...), "To end it: stint ")
				s.want(0, "", strings.Fields(end)...)
				if got := get(); got != want {
					t.Errorf("after %q and %q the key has %s, want %s", change, end, got, want)
				}
			}
		}
		s.script("OVERRIDE SET plan pass OPEN FOR 1h")
		s.want(0, "The exemption lasts until", "why", "plan:pass")
		s.script("DEBUG CLOCK 1894233600005000000", "OVERRIDE SET plan pass 600 month FOR 1d") // 5 ms later
		s.want(0, "this applies again: 600 a month, until Fri 11 Jan 00:00", "override", "plan:pass", "open", "--for", "1h")
		s.want(2, "is in the past", "block", "plan:k", "--until", "2030-01-01")
		s.want(2, "is not a time", "block", "plan:k", "--until", "Friday")
		s.want(2, "either", "override", "plan:k", "x2", "--until", "2030-02-01", "--for", "1h")
		s.script("OVERRIDE SET plan long BLOCK FOR 1d", "OVERRIDE SET plan short 200 month FOR 1h")
		s.want(0, "this applies again: blocked, until", "block", "plan:long", "--for", "1h")
		out := s.want(0, "600 a month", "override", "plan:short", "x3", "--for", "2h")
		if strings.Contains(out, "Warning") || !strings.Contains(out, "--end") {
			t.Errorf("a raise loses nothing, and --end ends only the raise:\n%s", out)
		}
	})
}
