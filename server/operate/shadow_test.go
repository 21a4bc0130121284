package operate

import (
	"fmt"
	"strings"
	"testing"
)

func TestShadowModeIsNoDenial(t *testing.T) {
	const twice = "; LIMIT p k; LIMIT p k"
	for _, c := range []struct {
		commands string
		shadow   bool
	}{
		{"POLICY SET p 1 1/m SHADOW" + twice, true},
		{"POLICY SET p 1 1/m; LIMIT p k SHADOW; LIMIT p k SHADOW", true},
		{"POLICY SET p 1 1/m SHADOW; OVERRIDE SET p k BLOCK FOR 1h" + twice, true},
		{"POLICY SET p 1 1/m BAN 1 1m 1h" + twice + "; POLICY SET p 1 1/m BAN 1 1m 1h SHADOW", true},
		{"POLICY SET p 1 1/m" + twice, false},
		{"POLICY SET p 1 1/m SHADOW" + twice + "; POLICY SET p 1 1/m; LIMIT p k", false},
	} {
		n := newNode(t).doAll(c.commands)
		if k := n.look("p:k"); k.Shadow != c.shadow || k.Denied() == c.shadow {
			t.Errorf("%s: why: %+v", c.commands, k)
		}
		top, err := Top(t.Context(), n)
		n.ok(err)
		if len(top.Denied) != 1 || top.Denied[0].Shadow != c.shadow || (c.shadow && top.Denied[0].BlockedUntilMs+top.Busy[0].BlockedUntilMs != 0) {
			t.Errorf("%s: top: %+v", c.commands, top)
		}
		found, err := Search(t.Context(), n, "p:k", "")
		n.ok(err)
		if k := found.Keys[0]; k.Shadow != c.shadow || k.Refused == c.shadow || (c.shadow && k.BlockedUntilMs != 0) {
			t.Errorf("%s: search: %+v", c.commands, k)
		}
	}
}

func TestABlockIsNotTakenForShadowModeThatHasEnded(t *testing.T) {
	n := newNode(t).doAll("POLICY SET p 1 1/h SHADOW; LIMIT p k; LIMIT p k; POLICY SET p 1 1/h")
	n.at(5 * minuteMs)
	n.do("OVERRIDE SET p k BLOCK")
	if k := n.look("p:k"); !k.Denied() {
		t.Errorf("%+v", k)
	}
}

// TestShadowModeDoesNotCrowdOutDenials also has more keys than REFUSALS FIND lists.
func TestShadowModeDoesNotCrowdOutDenials(t *testing.T) {
	n := newNode(t).doAll("POLICY SET p 1 1/h")
	for i := range 3 * topCount {
		n.doAll(strings.Repeat(fmt.Sprintf("LIMIT p trial%d 2 SHADOW; ", i), 7) + "PING")
	}
	n.doAll(strings.Repeat("LIMIT p real 2; ", 4) + "PING")
	n.at(minuteMs)
	for i := range 100 {
		n.do(fmt.Sprintf("LIMIT p later%d 2 SHADOW", i))
	}
	top, err := Top(t.Context(), n)
	n.ok(err)
	var denied []string
	for _, r := range top.Denied {
		if !r.Shadow {
			denied = append(denied, r.Key)
		}
	}
	if len(top.Denied) != topCount+1 || fmt.Sprint(denied) != "[p:real]" || !top.Cut {
		t.Errorf("%+v", top)
	}
}
