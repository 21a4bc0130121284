package tools

import (
	"fmt"
	"regexp"
	"testing"
	"time"
)

func TestWhyListsShadowDenialsAfterRealOnes(t *testing.T) {
	d := newDesk(t, "POLICY SET trial 1 1/m", "LIMIT trial z-real")
	advance := func(by time.Duration) {
		d.want(fmt.Sprint("call DEBUG CLOCK ", deskStart.Add(by).UnixNano()), "exit 0")
	}
	d.want("call LIMIT trial z-real", "exit 3")
	d.want("call POLICY SET trial 1 1/m SHADOW", "exit 0")
	for i, key := range []string{"x-once", "y-late"} {
		advance(time.Duration(i+1) * time.Minute)
		d.want("call LIMIT trial "+key+" 2", "shadow")
	}
	for _, later := range []time.Duration{2 * time.Minute, time.Hour} {
		advance(later)
		for batch := range 10 {
			line := "call LIMITALL"
			for i := range 12 {
				line += fmt.Sprintf(" trial innocent-%d-%d 1", batch, i)
			}
			d.want(line, "exit 0")
		}
		want := regexp.MustCompile(`denied now: 0.

  trial:z-real .*; last denied .*
  trial:y-late .*; would have been denied .*
  trial:x-once .*; would have been denied .*
(  trial:innocent[^;\n]*\n){17}`)
		if got := d.want("why trial:", "exit 0"); !want.MatchString(got) {
			t.Errorf("after %v:\n%s", later, got)
		}
	}
}

func TestWhyRejectsAnImpossibleKey(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: [header:X-Api-Key, path]}", "{name: login, key: ip, limit: fixed-window 1 1h}")
	for _, typed := range []string{"api:header:X-Api-Key=" + apiKey, "api:header:X-Other=" + apiKey, "login:alice"} {
		d.want("block "+typed, "no request can match", "exit 1")
		d.want("why "+typed, "no request can match", "!passes", "!"+apiKey, "exit 2")
	}
	d.want("why api:"+apiKey, "passes", "exit 0")
}

func TestWhyNamesTheCostThatAKeyCannotAfford(t *testing.T) {
	d := newDesk(t, "POLICY SET quota calendar-window 1000 month", "POLICY SET api 100 1/s", "LIMIT quota acme 970", "LIMIT api acme")
	d.want("call LIMITALL api acme 50 quota acme 50", "exit 3")
	d.want("why quota:acme", "!passes now", "  00:00  Denied once at a cost of 50, limit reached, told to wait 22 days\n", "exit 0",
		"quota:acme has too little left for a cost of 50. 30 of 1,000 are left. Its last denied request cost 50, and would now be told to wait 22 days.\n")
	d.want("why quota:acme --json", `"allowed": true`, `"unaffordable_cost": 50`, `"cost": 50`)
	d.want("why acme", "quota:acme  too little left for a cost of 50: 30 of 1,000 are left; last denied", "api:acme    passes now: 99 of 100 are left\n")
	d.want("why api:acme", "passes now", "!cost")
	d.want("grant quota:acme 10 --id a", "too little left for a cost of 50")
	d.want("grant quota:acme 10 --id b", "passes now")
}

func TestWhyAnswersForTheTierThatIsTyped(t *testing.T) {
	d := newDesk(t, "POLICY SET quota calendar-window 1000 month TIER pro 100000", "LIMIT quota acme 1000", "LIMIT quota@pro big 5000")
	d.want("call LIMIT quota acme 50", "exit 3")
	d.want("why quota:acme", "quota:acme is denied until", "exit 1")
	d.want("why quota@pro:acme", "If its next check names tier pro, quota:acme passes now. 99,000 of 100,000 are left.\n",
		"Limit of policy quota, tier pro: 100,000 a month.", "!Warning", "!What you can do", "exit 0")
	d.want("why quota@pro:acme --json", `"tier": "pro"`, `"asked_tier": "pro"`, "!tier_unknown")
	d.want("why quota@pro:big", "!If its next", "95,000 of 100,000", "What you can do", "exit 0")
	d.want("why quota@por:big", "If its next check names tier por, quota:big is denied until", "Policy quota has no tier por.", "exit 1")
	d.want("grant quota@pro:acme 5 --id a", "5 of 1,005 are left") // a change reports the key as it is
	d.want("override quota:acme 1 month", "exit 0")
	d.want("why quota@pro:acme", "Tier pro makes no difference while an override sets the key's limit.", "!If its next")
}
