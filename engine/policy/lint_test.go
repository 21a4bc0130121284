package policy

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"
)

func parse(t *testing.T, spec string) (*Policy, [][]byte) {
	t.Helper()
	words := bytes.Fields([]byte(spec))
	p, err := Parse([]byte("p"), words)
	if err != nil {
		t.Fatalf("%s: %v", spec, err)
	}
	return &p, words
}

func TestALongWindowIsToldItsRefill(t *testing.T) {
	now := time.Date(2026, 12, 29, 0, 0, 0, 0, time.UTC).UnixNano()
	for spec, want := range map[string]string{
		"fixed-window 1000 3650d":    "gets its whole limit back on 2029-12-17 at 00:00 UTC: use sliding-log 1000 3650d",
		"sliding-window 1000 3650d":  "begins to come back on 2029-12-17 at 00:00 UTC",
		"fixed-window 5000000 365d":  "on 2027-12-18 at 00:00 UTC: use token-bucket 5000000 5000000/365d",
		"fixed-window 1000 31d":      "",
		"sliding-log 1000 3650d":     "",
		"token-bucket 10 1/3650d":    "",
		"calendar-window 1000 year":  "",
		"concurrency 1000000 86400s": "a key holds at most",
	} {
		p, _ := parse(t, spec)
		got := LimitWarning(p, now)
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, want %q", spec, got, want)
		}
		if advice := regexp.MustCompile(`use (.*) to count`).FindStringSubmatch(got); advice != nil {
			if better, _ := parse(t, advice[1]); LimitWarning(better, now) != "" {
				t.Errorf("%s: the advice %s has a warning too", spec, advice[1])
			}
		}
	}
}

func TestDroppedOptions(t *testing.T) {
	for _, c := range []struct{ old, next, want string }{
		{"5 1/s FAIL closed BAN 3 1m 1h", "6 1/s", "FAIL closed, BAN 3 1m 1h"},
		{"5 1/s UNIT content-bytes SHADOW JITTER 10 SCALE 50 BORROW no", "5 1/s", "UNIT content-bytes, SHADOW, JITTER 10, SCALE 50, BORROW no"},
		{"calendar-window 5 month TZ Asia/Tokyo DAY 15 HISTORY 3", "fixed-window 5 1d", "TZ Asia/Tokyo, DAY 15, HISTORY 3"},
		{"5 1/s FAIL closed SHADOW", "5 1/s fail open", "SHADOW"},
		{"5 1/s SCALE 50 JITTER 10", "5 1/s scale 100 JITTER 0", ""},
		{"5 1/s", "5 1/s FAIL open", ""},
		{"5 1/s FAIL closed", "5 1/s TIER fail 10", "FAIL closed"},
		{"5 1/s FAIL closed", "5 1/s TIER tier TIER FAIL", "FAIL closed"},
		{"5 1/s TIER BAN", "5 1/s TIERS none", ""},
	} {
		old, _ := parse(t, c.old)
		next, words := parse(t, c.next)
		if got := DroppedOptions(old, next, words); got != c.want {
			t.Errorf("from %s to %s: %q, want %q", c.old, c.next, got, c.want)
		}
	}
}

func TestWarningsOfTiers(t *testing.T) {
	old, _ := parse(t, "concurrency 5 1m TIER a TIER b TIER c")
	next, _ := parse(t, "concurrency 5 1m TIER b 1000000")
	if got := DroppedTiers(old, next); got != "a, c" {
		t.Errorf("dropped: %q", got)
	}
	if got := Warnings(next, 0); len(got) != 1 || !strings.HasPrefix(got[0], "tier b: a key holds at most") {
		t.Errorf("warnings: %q", got)
	}
}
