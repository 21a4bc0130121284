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
