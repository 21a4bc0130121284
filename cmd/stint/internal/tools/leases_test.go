package tools

import (
	"strings"
	"testing"
)

func TestUnblockAsksBeforeItReleasesLeases(t *testing.T) {
	d := newDesk(t, "POLICY SET exports concurrency 2 1h", "LIMIT exports acme 2", "LIMIT exports sure 2", "LIMIT exports script 2",
		"LIMIT exports within 1", "LIMIT exports blocked 2", "OVERRIDE SET exports blocked BLOCK", "ACQUIRE inline 1 1h")
	d.want("why exports:acme", allLeases)
	d.want("why exports:blocked", "Ends the block, and releases "+allLeases)
	d.want("unblock exports:script", allLeases, "usage of 2 was forgotten", "![y/N]", "exit 0")
	for _, c := range []struct {
		args, input    string
		asks, releases bool
	}{
		{"exports:acme", "\n", true, false},
		{"exports:acme", "yes\n", true, true},
		{"exports:sure --reset", "", false, true},
		{"exports:within", "", false, false},
		{"exports:blocked", "", false, false},
		{"inline", "no\n", true, false},
		{"inline", "y\n", true, true},
	} {
		out := d.runAttended("unblock "+c.args, c.input)
		asked := strings.Contains(out, allLeases+"? [y/N]")
		warned := strings.Contains(out, "has released "+allLeases)
		declined := c.asks && !c.releases
		if asked != c.asks || warned != c.releases || strings.HasSuffix(out, "exit 1") != declined {
			t.Errorf("%+v:\n%s", c, out)
		}
		exists := "1\n"
		if c.releases {
			exists = "0\n"
		}
		d.want("call EXISTS "+strings.Fields(c.args)[0], exists)
	}
}

func TestTheRemedyForABannedKeyNamesItsLeases(t *testing.T) {
	d := newDesk(t, "POLICY SET exports concurrency 2 1h BAN 1 1m 1h", "LIMIT exports acme 2")
	d.want("call LIMIT exports acme", "exit 3")
	d.want("why exports:acme", " exports:acme --reset\n      Ends the ban, and releases "+allLeases)
}
