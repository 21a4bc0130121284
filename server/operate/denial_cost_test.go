package operate

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheCostOfTheLastDenialIsNamed(t *testing.T) {
	const quota = "POLICY SET p calendar-window 100 day; LIMIT p k 70; "
	for _, c := range []struct {
		commands string
		cost     int64
		why      string
	}{
		{quota + "LIMIT p k 50", 50, "30 of 100 are left. Its last denied request cost 50, and would now be told to wait "},
		{quota + "LIMIT p k 90; LIMIT p k 50; LIMIT p k 30", 50, "cost 50, and would now be told to wait "},
		{quota + "LIMIT p k 500", 500, "cost 500, which is more than the whole limit: it can never pass."},
		{"POLICY SET p 100 1/m; LIMIT p k 70; LIMIT p k 50", 50, "cost 50, and would now be told to wait 20 min."},
		{"POLICY SET p 100 1/m; LIMIT p k 100; LIMIT p k 50", 50, "One more passes every minute. Its last denied request cost 50, and would now be told to wait 50 min."},
		{"POLICY SET p sliding-log 100 1h; LIMIT p k 70; LIMIT p k 50", 50, "told to wait 1 h."},
		{"POLICY SET p calendar-window 0 lifetime; GRANT p k 30 ID a; LIMIT p k 50", 50, "Its balance is 30. Its last denied request cost 50, which is more than the balance."},
		{"THROTTLE p:k 100 1/m 70; THROTTLE p:k 100 1/m 50", 50, "told to wait 20 min."},
		{"WINDOW p:k 100 1h 70 LOG; WINDOW p:k 100 1h 50 LOG", 50, "told to wait 1 h."},
		{"THROTTLE p:k 100 1/m 500", 500, "inline with each request. Its last denied request cost 500, which is more than the whole limit"},
		{quota + "POLICY SET other 1 1/h; LIMITALL other k 1 p k 50", 50, "cost 50"},

		// The cost is not what keeps the key's requests from passing.
		{quota + "POLICY SET other 10 1/h; LIMITALL p k 20 other k 20", 0, ""},
		{quota + "LIMIT p k 50 PEEK", 0, ""},
		{quota + "LIMIT p k 50; GRANT p k 20 ID a", 0, ""},
		{quota + "LIMIT p k 500; OVERRIDE SET p k x10", 0, ""},
		{quota + "LIMIT p k 50; OVERRIDE SET p k OPEN", 0, ""},
		{quota + "LIMIT p k 50; OVERRIDE SET p k BLOCK", 0, ""},
		{quota + "LIMIT p k 50; LIMIT p k 30; LIMIT p k 1", 0, ""},
		{quota + "LIMIT p k 30; LIMIT p k 50 ATMOST", 0, ""},
		{"POLICY SET p calendar-window 100 day SHADOW; LIMIT p k 70; LIMIT p k 50", 0, ""},
	} {
		k := newNode(t).doAll(c.commands).look("p:k")
		named := strings.Contains(k.Why, "cost")
		if k.UnaffordableCost != c.cost || named != (c.cost > 0) || !strings.Contains(k.Why, c.why) {
			t.Errorf("%s: cost %d: %s", c.commands, k.UnaffordableCost, k.Why)
		}
	}
}

func TestAnOldCostIsNamedOnlyWhileItsWaitLasts(t *testing.T) {
	n := newNode(t).doAll("POLICY SET q calendar-window 100 year; LIMIT q k 70; LIMIT q k 50; LIMIT q huge 500")
	n.at(2 * 24 * hourMs)
	if waiting, old := n.look("q:k"), n.look("q:huge"); waiting.UnaffordableCost != 50 || old.UnaffordableCost != 0 {
		t.Errorf("%s\n%s", waiting.Why, old.Why)
	}
}

func TestAProposedGrantCoversTheCost(t *testing.T) {
	for cost, want := range map[int]int64{35: 10, 80: 50, 1_000_000: 10} {
		k := newNode(t).doAll(fmt.Sprint("POLICY SET q calendar-window 100 day; LIMIT q k 70; LIMIT q k ", cost)).look("q:k")
		var units int64
		for _, a := range k.Actions {
			units += a.Units
		}
		if units != want {
			t.Errorf("cost %d: a grant of %d, want %d", cost, units, want)
		}
	}
}

// An asked tier must give what the next check gets if it names that tier.
func TestAnAskedTierIsJudgedLikeTheNextCheck(t *testing.T) {
	const quotaTiers = " TIER small 20 TIER pro 100 TIER soft 30 SOFT TIER all UNLIMITED"
	for policy, tiers := range map[string]string{
		"calendar-window 10 month HISTORY 1" + quotaTiers:          "small pro soft all",
		"calendar-window 10 month HISTORY 1 SCALE 50" + quotaTiers: "small pro soft all",
		"10 1/h TIER small 20 2/h TIER pro 100 10/h":               "small pro",
		"fixed-window 10 1h TIER small 20 TIER pro 100":            "small pro",
		"sliding-window 10 1h TIER small 20 TIER pro 100":          "small pro",
		"sliding-log 10 1h TIER small 20 TIER pro 100":             "small pro",
	} {
		for _, history := range []string{"LIMIT p k 5; LIMIT p k 5", "LIMIT p@pro k 40", "OVERRIDE SET p k x2; LIMIT p@small k 5", "LIMIT p@pro k 40; OVERRIDE SET p k BLOCK"} {
			for tier := range strings.FieldsSeq(tiers + " missing") {
				n := newNode(t).doAll("POLICY SET p " + policy + "; " + history)
				k, err := LookUnderTier(t.Context(), n, "p@"+tier+":k")
				if err != nil {
					t.Fatal(err)
				}
				next := n.do("LIMIT p@" + tier + " k 1 PEEK")
				allowed, left := replyInt(itemAt(next, 0)) > 0, max(replyInt(itemAt(next, 2)), 0)
				wrongEnd := !allowed && max(k.UntilMs-k.TimeMs, -1) != retryAfterMs(next)
				if k.Allowed != allowed || k.Remaining != left || wrongEnd || strings.Contains(k.Why, "last check") {
					t.Errorf("%s; %s; tier %s: %v, %d left, for %d ms: %s\nthe next check gets %v", policy, history, tier, k.Allowed, k.Remaining, k.UntilMs-k.TimeMs, k.Why, next.Items)
				}
				if k.AskedTier != "" && len(k.Actions) > 0 {
					t.Errorf("%s; %s; tier %s has the actions %s", policy, history, tier, actionIDs(k))
				}
			}
		}
	}
}
