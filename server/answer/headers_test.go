package answer

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dunglas/httpsfv"
	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/policy"
)

// every is all fields that go together.
const every = RateLimit | RateLimitDraft7 | XRateLimit | RetryAfterMs

func TestFieldsAsShown(t *testing.T) {
	d := refusedBy("quota", 600*time.Millisecond)
	d.Limits[1].Unit = policy.ContentBytes
	h := http.Header{}
	(every&^XRateLimit | XRateLimitEpoch).Set(h, &d, time.Unix(1893501000, 1))
	for name, want := range map[string]string{
		"RateLimit-Policy":      `"api";q=20;w=12, "day";q=100;qu="content-bytes"`,
		"RateLimit":             `"api";r=0;t=1, "day";r=99;t=3600`,
		"RateLimit-Limit":       "20",
		"RateLimit-Remaining":   "0",
		"RateLimit-Reset":       "1",
		"X-RateLimit-Limit":     "20",
		"X-RateLimit-Remaining": "0",
		"X-RateLimit-Reset":     "1893501002", // the time is rounded up too
		"Retry-After":           "1",
		"Retry-After-Ms":        "600",
	} {
		if got := h.Get(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

// TestNoResetForWhoIsBlockedForGood fails when a caller who can never pass is told to come back.
func TestNoResetForWhoIsBlockedForGood(t *testing.T) {
	d := refusedBy("blocked", Never)
	d.Limits[0].Reset = Never
	d.Limits = d.Limits[:1]
	h := http.Header{}
	every.Set(h, &d, time.Unix(1893501000, 1))
	for _, name := range []string{"RateLimit-Reset", "X-RateLimit-Reset", "Retry-After", "Retry-After-Ms"} {
		if got := h.Get(name); got != "" {
			t.Errorf("%s: %s", name, got)
		}
	}
	if got := h.Get("RateLimit"); got != `"api";r=0` {
		t.Errorf("RateLimit: %s", got)
	}
}

// units has the bounds of limits and of integers in structured fields.
var units = rapid.OneOf(rapid.Int64Range(1, 1<<53-1), rapid.SampledFrom([]int64{1, maxInteger, maxInteger + 1, 1<<53 - 1}))

// times are those that a decision can have, and parts of a millisecond.
var times = rapid.OneOf(
	rapid.Custom(func(t *rapid.T) time.Duration { return time.Duration(rapid.Int64Range(0, 1<<62).Draw(t, "ns")) }),
	rapid.SampledFrom([]time.Duration{0, 1, time.Millisecond, time.Second - 1, time.Second, time.Second + 1, 1<<63 - 1}),
)

var someLimit = rapid.Custom(func(t *rapid.T) Limit {
	l := Limit{
		Name:      rapid.String().Draw(t, "name"),
		Quota:     units.Draw(t, "quota"),
		Window:    times.Draw(t, "window"),
		Unit:      policy.Unit(rapid.IntRange(0, 2).Draw(t, "unit")),
		Allowed:   rapid.Bool().Draw(t, "allowed"),
		Remaining: rapid.Int64Range(-1<<53, 1<<53).Draw(t, "remaining"),
		Reset:     times.Draw(t, "reset"),
		Reason:    "ok",
	}
	if !l.Allowed {
		l.Reason = rapid.SampledFrom([]string{"quota", "reduced", "banned", "local"}).Draw(t, "reason")
		l.Wait = times.Draw(t, "wait")
		if rapid.Bool().Draw(t, "never") {
			l.Wait = Never
		}
	}
	return l
})

// together is the decision of several limits.
func together(limits []Limit) Decision {
	d := Decision{Allowed: true, Limits: limits}
	for _, l := range limits {
		d.Allowed = d.Allowed && l.Allowed
		if d.Wait != Never {
			d.Wait = max(d.Wait, l.Wait)
			if l.Wait == Never {
				d.Wait = Never
			}
		}
	}
	return d
}

var unprintable = regexp.MustCompile(`[^ -~]|["\\]`)

// A parser that knows nothing of this package reads what was decided, whatever the names and numbers are.
func TestStructuredFields(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := together(rapid.SliceOfN(someLimit, 1, 5).Draw(t, "limits"))
		h := http.Header{}
		RateLimit.Set(h, &d, time.Now())
		policies, states := list(t, h, "Ratelimit-Policy"), list(t, h, "Ratelimit")
		var renderer Renderer
		limits := renderer.advertisedLimits(&d)
		if len(policies) != len(d.Limits) || len(states) != len(d.Limits) || len(limits) != len(d.Limits) {
			t.Fatalf("%d limits are told as %v", len(d.Limits), h)
		}
		for i := range limits {
			l := &d.Limits[limits[i].index]
			name := ""
			for _, c := range renderer.name(limits[i]) {
				name += unprintable.ReplaceAllString(string(rune(c)), "_")
			}
			if policies[i].Value != name || states[i].Value != name {
				t.Fatalf("%q is named %q and %q", l.Name, policies[i].Value, states[i].Value)
			}
			want := map[string]any{"q": min(l.Quota, maxInteger)}
			if l.Unit != policy.Requests {
				want["qu"] = l.Unit.String()
			}
			if l.Window > 0 {
				want["w"] = Seconds(l.Window)
			}
			same(t, policies[i], want)
			want = map[string]any{"r": min(max(0, l.Remaining), maxInteger)}
			switch {
			case !l.Allowed && l.Wait != Never:
				want["t"] = Seconds(l.Wait)
			case l.Allowed && l.Reset > 0:
				want["t"] = Seconds(l.Reset)
			case l.Allowed:
				want["t"] = int64(0)
			}
			same(t, states[i], want)
		}
	})
}

func list(t *rapid.T, h http.Header, name string) (items []httpsfv.Item) {
	if len(h[name]) != 1 {
		t.Fatalf("%s is on %d lines, and some proxies pass on only the first", name, len(h[name]))
	}
	parsed, err := httpsfv.UnmarshalList(h[name])
	if err != nil {
		t.Fatalf("%s: %s: %v", name, h[name][0], err)
	}
	for _, member := range parsed {
		items = append(items, member.(httpsfv.Item))
	}
	return items
}

func same(t *rapid.T, item httpsfv.Item, want map[string]any) {
	names := item.Params.Names()
	if len(names) != len(want) {
		t.Fatalf("%v has %v, want %v", item.Value, names, want)
	}
	for name, value := range want {
		if got, _ := item.Params.Get(name); got != value {
			t.Fatalf("%v has %s=%v, want %v", item.Value, name, got, value)
		}
	}
}

// Whichever field a caller reads, after that time the request can pass, and it is not told to wait for
// more than a second longer.
func TestNobodyIsToldToComeTooEarly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := together(rapid.SliceOfN(someLimit, 1, 5).Draw(t, "limits"))
		now := time.Unix(rapid.Int64Range(0, 1<<33).Draw(t, "now"), rapid.Int64Range(0, 999_999_999).Draw(t, "ns"))
		h := http.Header{}
		every.Set(h, &d, now)
		epoch := http.Header{}
		XRateLimitEpoch.Set(epoch, &d, now)
		if d.Allowed || d.Wait == Never {
			if h.Get("Retry-After") != "" || h.Get("Retry-After-Ms") != "" {
				t.Fatalf("waiting does not help, but the header is %v", h)
			}
			return
		}
		late := func(name, value string, unit time.Duration, from time.Time) {
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil || n < 1 {
				t.Fatalf("%s is %q, want a number from 1 on", name, value)
			}
			// Compared in whole units and a rest, because the longest times leave no room.
			whole, rest := int64(d.Wait/unit), d.Wait%unit
			if !from.IsZero() {
				end := now.Add(rest)
				whole, rest = whole+end.Unix(), time.Duration(end.Nanosecond())
			}
			if n < whole || (n == whole && rest > 0) || n > whole+2 {
				t.Fatalf("%s is %d, but the wait is %v from %v on", name, n, d.Wait, now)
			}
		}
		late("Retry-After", h.Get("Retry-After"), time.Second, time.Time{})
		late("retry-after-ms", h.Get("Retry-After-Ms"), time.Millisecond, time.Time{})
		late("X-RateLimit-Reset", h.Get("X-Ratelimit-Reset"), time.Second, time.Time{})
		late("RateLimit-Reset", h.Get("Ratelimit-Reset"), time.Second, time.Time{})
		late("X-RateLimit-Reset as a time", epoch.Get("X-Ratelimit-Reset"), time.Second, now)
	})
}

func TestParseFields(t *testing.T) {
	for words, want := range map[string]Fields{
		"none":                  0,
		"ratelimit":             RateLimit,
		"ratelimit x-ratelimit": RateLimit | XRateLimit,
		"x-ratelimit-epoch ratelimit-draft-7 retry-after-ms": XRateLimitEpoch | RateLimitDraft7 | RetryAfterMs,
	} {
		if got, err := ParseFields(strings.Fields(words)); got != want || err != nil {
			t.Errorf("%s: %b, %v, want %b", words, got, err, want)
		}
	}
	for words, want := range map[string]string{
		"ratelimit none":                `unknown header fields "none"`,
		"RateLimit":                     `unknown header fields "RateLimit": want ratelimit, `,
		"x-ratelimit x-ratelimit-epoch": "choose one",
	} {
		if _, err := ParseFields(strings.Fields(words)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %s", words, err, want)
		}
	}
}
