package policy

import (
	"bytes"
	"strings"
	"testing"
)

var phrases = map[string]string{
	"20 100 per minute":                         "token-bucket 20 100/m",
	"leaky-bucket 5 10 r/s":                     "leaky-bucket 5 10/s",
	"20 1k requests per 1 hour 30 minutes":      "token-bucket 20 1000/90m",
	"20 100 / m SHADOW BAN 5 1m30s 1.5h":        "token-bucket 20 100/m SHADOW BAN 5 90s 90m",
	"20 100 SHADOW":                             "token-bucket 20 100/s SHADOW",
	"fixed-window 100 per minute":               "fixed-window 100 1m",
	"fixed-window 100 1 hour":                   "fixed-window 100 1h",
	"sliding-window 10k/d JITTER 5":             "sliding-window 10000 1d JITTER 5",
	"sliding-log 60 RPM":                        "sliding-log 60 1m",
	"calendar-window 100/month TZ Europe/Paris": "calendar-window 100 month TZ Europe/Paris",
	"calendar-window 1M requests per year":      "calendar-window 1000000 year",
	"concurrency 3 30 seconds":                  "concurrency 3 30s",
}

func TestPhrases(t *testing.T) {
	for text, want := range phrases {
		if p, err := Parse([]byte("p"), bytes.Fields([]byte(text))); err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := strings.Join(p.Words(), " "); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
	for text, want := range map[string]string{
		"100 per minute":             "needs a capacity (the burst) before it, like 20 100/m",
		"token-bucket 100/m SHADOW":  "needs a capacity",
		"20 100/month":               "use calendar-window",
		"20 100 per month":           "use calendar-window",
		"100/month":                  "use calendar-window",
		"fixed-window 100 1 month":   "use calendar-window",
		"20 100/M":                   "M is ambiguous",
		"20 1,000/h":                 "thousands or decimals",
		"20 1 000/h":                 "thousands or decimals",
		"20 1.000 per hour":          "thousands or decimals",
		"20 100 per":                 "invalid rate '100 per'",
		"20 100 minute":              "invalid option 'minute'",
		"20 100 per minute SHADWO":   "invalid option 'SHADWO'",
		"20 100/m BAN 5 10 minutes":  "invalid ban duration 'minutes'",
		"fixed-window 1.000/h":       "invalid limit '1.000'",
		"fixed-window 100/60":        "a unit after the number",
		"fixed-window 20 100/m":      "invalid period '100/m'",
		"concurrency 100 per minute": "invalid ttl",
	} {
		if _, err := Parse([]byte("p"), bytes.Fields([]byte(text))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", text, err, want)
		}
	}
}

// FuzzPhrase checks that an error points at a word, and that a policy has a canonical form.
func FuzzPhrase(f *testing.F) {
	for text := range phrases {
		f.Add([]byte(text))
	}
	f.Add([]byte("calendar-window 0 month"))
	f.Add([]byte("calendar-window 5 lifetime"))
	f.Fuzz(func(t *testing.T, text []byte) {
		args := bytes.Split(text, []byte(" "))
		p, err := Parse([]byte("p"), args)
		if err != nil {
			if err.Index < -1 || err.Index >= len(args) {
				t.Fatalf("%q: error at word %d", text, err.Index)
			}
			return
		}
		var again Policy
		canonical := []byte(strings.Join(p.Words()[:3], ":"))
		if p.Limit.A == 0 || p.IsLifetime() { // these need a name
			again, err = Parse([]byte("p"), bytes.Split(canonical, []byte(":")))
		} else {
			err = ParseInline(canonical, &again)
		}
		if err != nil || again.Limit != p.Limit {
			t.Fatalf("%q is written %v, which reads as %v, %v", text, p.Words(), again.Limit, err)
		}
	})
}
