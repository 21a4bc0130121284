package diff_test

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/config/diff"
)

func TestLoweringACalendarQuotaNeedsConfirmation(t *testing.T) {
	const quota = "calendar-window "
	for _, c := range []struct {
		before, after string
		want          bool
	}{
		{quota + "10000 month", quota + "300 month", true},
		{quota + "10000 month", quota + "0 month", true},
		{quota + "10000 month", quota + "10000 month SCALE 3", true},
		{quota + "10000 month", quota + "300 day", true},
		{quota + "1000 day", quota + "5000 month", true},
		{quota + "10 lifetime", quota + "5 lifetime", true},
		{"fixed-window 10000 30d", quota + "300 month", true},
		{quota + "10 month TIER pro 1000", quota + "10 month TIER pro 30", true},
		{quota + "10 month TIER pro 1000", quota + "20 month TIER pro 30", true},
		{quota + "10 month TIER pro 1000", quota + "10 month TIER pro 2000", false},
		{quota + "300 month", quota + "10000 month", false},
		{quota + "100 day", quota + "3000 month", false},
		{quota + "100 month SCALE 50", quota + "50 month", false},
		{"fixed-window 100 1m", "fixed-window 3 1m", false},
		{"token-bucket 10 1/s", quota + "1000 month", false},
	} {
		got := compare(diff.Config{Policies: []policy.Policy{parse("q", c.before)}}, diff.Config{Policies: []policy.Policy{parse("q", c.after)}})
		if got[0].Confirm != c.want || says(got, "the lower quota is denied until") != c.want {
			t.Errorf("%s → %s: %+v", c.before, c.after, got)
		}
	}
	ofRule := func(limit string) diff.Config {
		return diff.Config{Requests: handler(t, "{name: r, limit: "+quota+limit+"}").Rules.Rules()}
	}
	if got := compare(ofRule("10000 month"), ofRule("300 month")); summary(got) != "changed!" {
		t.Errorf("the limit of a rule: %+v", got)
	}
}
