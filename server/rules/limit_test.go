package rules

import (
	"fmt"
	"testing"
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

func TestGroupedRateWarns(t *testing.T) {
	const want = ": rate '1.000/h' means 1/h, not 1000/h: write one of these]"
	_, r, err := decodeRequests("f", []byte("rules:\n- limit: 20 1.000/h"), nil)
	if err != nil || fmt.Sprint(r.warnings) != "[f:2:10"+want {
		t.Errorf("rules: %+v, %v", r, err)
	}
	p, err := parsePolicies("f", []byte("policies:\n a:\n  rate: 1.000/h\n  capacity: 2\n  shadow: True"))
	if err != nil || fmt.Sprint(p.Warnings) != "[f:3:9"+want || !p.All[0].Shadow {
		t.Errorf("policies: %+v, %v", p, err)
	}
}

func TestMoreLeasesThanAKeyHoldsWarn(t *testing.T) {
	for limit, want := range map[string]int{"65536": 0, "65537": 1} {
		p, err := parsePolicies("f", []byte("policies:\n a:\n  concurrency: {limit: "+limit+", ttl: 1d}"))
		if err != nil || len(p.Warnings) != want || (want > 0 && p.Warnings[0].Line != 3) {
			t.Errorf("policies with %s: %+v, %v", limit, p, err)
		}
	}
}
