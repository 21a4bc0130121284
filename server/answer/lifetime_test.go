package answer

import (
	"fmt"
	"net/http"
	"testing"
	"time"
)

func TestALifetimeQuotaTellsNoTime(t *testing.T) {
	for want, l := range map[string]Limit{
		`"credit";q=0 "credit";r=0 [] []`:          {Wait: Never, Reason: "quota"},
		`"credit";q=5 "credit";r=5 [] []`:          {Quota: 5, Remaining: 5, Allowed: true, Reason: "ok"},
		`"credit";q=5 "credit";r=4 [] []`:          {Quota: 5, Remaining: 4, Allowed: true, Reset: Never, Reason: "ok"},
		`"credit";q=0 "credit";r=0;t=60 [60] [60]`: {Wait: time.Minute, Reset: time.Minute, Reason: "blocked"},
		`  [] []`: {Allowed: true, Reason: "exempt"},
	} {
		l.Name, l.Lifetime = "credit", true
		h := http.Header{}
		(RateLimit | XRateLimit).Set(h, &Decision{Allowed: l.Allowed, Wait: l.Wait, Limits: []Limit{l}}, time.Now())
		got := fmt.Sprintf("%s %s %v %v", h.Get("RateLimit-Policy"), h.Get("RateLimit"), h.Values("X-RateLimit-Reset"), h.Values("Retry-After"))
		if got != want {
			t.Errorf("%+v: %s, want %s", l, got, want)
		}
	}
}
