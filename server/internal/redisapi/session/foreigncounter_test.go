package session

import (
	"strings"
	"testing"
)

func TestAForeignRequestLeavesTheCountOfAnAddress(t *testing.T) {
	for _, c := range []struct{ policy, network string }{
		{"fixed-window 2 1s", "2 1d"},
		{"fixed-window 2 1d", "2 1s"},
		{"sliding-log 2 1s", "2 1d"},
		{"calendar-window 2 day", "2 month"},
		{"calendar-window 2 day", "2 day TZ Asia/Tokyo"},
		{"2 2/s", "2 2/d"},
		{"2 2/d TIER pro 20 20/d", "2 1/d"},
	} {
		for _, form := range []string{"LIMIT", "LIMITALL", "CHECK"} {
			t.Run(form+" "+c.policy+" "+c.network, func(t *testing.T) {
				from := func(address, want string) string {
					return form + " p 10.1.0.1 1 UNLESSBLOCKED " + address + " → " + want
				}
				runSteps(t, deciding(t),
					"POLICY SET p "+c.policy, "OVERRIDE SET p 10.1.0.0/16 "+c.network,
					from("10.1.0.1", "ok"), from("10.1.0.2", "ok"), from("10.1.0.1", "quota"),
					from("203.0.113.9", "ok"), from("2001:db8::1", "ok"), from("198.51.100.1", "quota"),
					from("10.1.0.1", "quota"),
				)
			})
		}
	}
}

func TestAKeyHasOneForeignCounterAtMost(t *testing.T) {
	s := deciding(t)
	runSteps(t, s,
		"POLICY SET p fixed-window 2 1s", "OVERRIDE SET p 10.0.0.0/8 50 1h", "OVERRIDE SET p 10.1.0.0/16 1 1d",
		"LIMIT p 10.1.0.1 2 UNLESSBLOCKED 203.0.113.9 → ok",
		"LIMIT p 10.1.0.1 1 UNLESSBLOCKED 10.2.0.1 → quota",
	)
	if got, _ := send(s, "CHECK p 10.1.0.1 1 UNLESSBLOCKED 10.2.0.1"); !strings.Contains(got, "q=2;w=1") {
		t.Errorf("CHECK describes another limit than it applies: %q", got)
	}
	runSteps(t, s,
		"OVERRIDE SET p 10.0.0.0/8 OPEN", "LIMIT p 10.1.0.1 1 UNLESSBLOCKED 10.2.0.1 → exempt",
		"OVERRIDE SET p 10.1.0.1 BLOCK", "LIMIT p 10.1.0.1 1 UNLESSBLOCKED 203.0.113.9 → blocked",

		// Limits with the same period share the counter.
		"OVERRIDE SET p 192.0.2.0/24 5 1s",
		"LIMIT p 192.0.2.1 2 UNLESSBLOCKED 192.0.2.1 → ok", "LIMIT p 192.0.2.1 1 UNLESSBLOCKED 203.0.113.9 → quota",
	)
}

func TestAForeignRequestIsSettledOnItsOwnCounter(t *testing.T) {
	for _, form := range []string{"LIMIT", "LIMITALL", "CHECK"} {
		reserve := form + " p 10.0.0.1 5 ID x TTL 1m UNLESSBLOCKED 203.0.113.9"
		runSteps(t, deciding(t),
			"POLICY SET p fixed-window 5 1s", "OVERRIDE SET p 10.0.0.0/8 2 1d", "LIMIT p 10.0.0.1 2 → ok",
			reserve+" → ok", reserve+" → repeat", "SETTLE p:10.0.0.1 x 1",
			"LIMIT p 10.0.0.1 4 UNLESSBLOCKED 203.0.113.9 → ok", "LIMIT p 10.0.0.1 1 UNLESSBLOCKED 203.0.113.9 → quota",
			"LIMIT p 10.0.0.1 → quota",
		)
	}
}
