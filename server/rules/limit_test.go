package rules

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/server/internal/revision"
)

func TestLimitSpellings(t *testing.T) {
	for text, want := range map[string]string{
		// Stored keys contain these as they were written.
		"Token-Bucket 020  100/60sec": "Token-Bucket:020:100/60sec",
		"token-bucket:20:0.50":        "token-bucket:20:0.50",
		"leaky-bucket 2 1.000/hour":   "leaky-bucket:2:1.000/hour",
		"fixed-window 5 60":           "fixed-window:5:60",
		"sliding-log 5 minute":        "sliding-log:5:minute",
		"calendar-window 5 Month":     "calendar-window:5:Month",

		"20 100/m":                  "token-bucket:20:100/m",
		"20 100 per minute":         "token-bucket:20:100/m",
		"token-bucket 20 10r/s":     "token-bucket:20:10/s",
		"token-bucket:20:1k/S":      "token-bucket:20:1000/s",
		"fixed-window 5 1.5h":       "fixed-window:5:90m",
		"fixed-window 5 Day":        "fixed-window:5:1d",
		"fixed-window 5 /m":         "fixed-window:5:1m",
		"sliding-log 5 rpm":         "sliding-log:5:1m",
		"calendar-window 100/month": "calendar-window:100:month",
	} {
		f, err := parseRequests("f", []byte("rules:\n- shadow: True\n  limit: "+text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if r := f[0]; r.Policy != want || !r.Shadow {
			t.Errorf("%s is %s with shadow %v, want %s", text, r.Policy, r.Shadow, want)
		}
	}
	if _, err := parseRequests("f", []byte("rules:\n- limit: 20 100/m SHADOW")); err == nil {
		t.Error("an option is dropped")
	}
}

func TestOnlyComputedRatesNeedTheSyntaxLevel(t *testing.T) {
	for _, c := range []struct {
		text, sent string
		level      int
	}{
		{"token-bucket 20 1.6666666666666667", "token-bucket:20:5/3s", revision.SyntaxLevel},
		{"Leaky-Bucket:20:33.333333333333336/m", "leaky-bucket:20:100/3m", revision.SyntaxLevel},
		{"20 2e1", "token-bucket:20:20/s", revision.SyntaxLevel},
		{"20 .5", "token-bucket:20:1/2s", revision.SyntaxLevel},
		{"20 0.001953125 per day", "token-bucket:20:1/512d", revision.SyntaxLevel},
		{"Token-Bucket 20 1.666666667", "Token-Bucket:20:1.666666667", 0},
		{"20 2.5 per minute SCALE 100", "token-bucket:20:25/10m", 0},
		{"fixed-window 5/m", "fixed-window:5:1m", 0},
	} {
		text := "rules:\n- limit: " + c.text + "\n- limit: sliding-log 1 1h"
		p, err := Parse(revision.Rules, []revision.File{{Name: "f", Text: []byte(text)}})
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
		} else if p.Requests[0].Policy != c.sent || p.Level != c.level {
			t.Errorf("%+v: got %s at level %d", c, p.Requests[0].Policy, p.Level)
		}
	}
}

func TestGroupedRateWarns(t *testing.T) {
	const want = ": ambiguous rate '1.000/h': write 1000/h or 1/h]"
	_, r, err := decodeRequests("f", []byte("rules:\n- limit: 20 1.000/h"), nil)
	if err != nil || fmt.Sprint(r.warnings) != "[f:2:10"+want {
		t.Errorf("rules: %+v, %v", r, err)
	}
	p, err := ParsePolicies("f", []byte("policies:\n a:\n  rate: 1.000/h\n  capacity: 2\n  shadow: True"))
	if err != nil || fmt.Sprint(p.Warnings) != "[f:3:9"+want || !p.All[0].Shadow {
		t.Errorf("policies: %+v, %v", p, err)
	}
}

func TestMoreLeasesThanAKeyHoldsWarn(t *testing.T) {
	for limit, want := range map[string]int{"65536": 0, "65537": 1} {
		p, err := ParsePolicies("f", []byte("policies:\n a:\n  concurrency: {limit: "+limit+", ttl: 1d}"))
		if err != nil || len(p.Warnings) != want || (want > 0 && p.Warnings[0].Line != 3) {
			t.Errorf("policies with %s: %+v, %v", limit, p, err)
		}
	}
}
