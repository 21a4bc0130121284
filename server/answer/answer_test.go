package answer

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"
)

// refusedBy is a request that one limit of 20 in 12 s refuses.
func refusedBy(reason string, wait time.Duration) Decision {
	return Decision{Wait: wait, Limits: []Limit{
		{Name: "api", Quota: 20, Window: 12 * time.Second, Wait: wait, Reset: 12 * time.Second, Reason: reason},
		{Name: "day", Quota: 100, Allowed: true, Remaining: 99, Reset: time.Hour, Reason: "ok"},
	}}
}

func TestRefusals(t *testing.T) {
	const types = "https://iana.org/assignments/http-problem-types#"
	for _, c := range []struct {
		name  string
		d     Decision
		want  problem
		after string // Retry-After
	}{
		{"quota", refusedBy("quota", 600*time.Millisecond), problem{
			types + "quota-exceeded", "Too many requests", 429,
			"You have reached your limit. Try again in 1 second.", []string{"api"},
		}, "1"},
		{"mode local", refusedBy("local", 90*time.Second), problem{
			types + "quota-exceeded", "Too many requests", 429,
			"You have reached your limit. Try again in 90 seconds.", []string{"api"},
		}, "90"},
		{"never", refusedBy("quota", Never), problem{
			types + "quota-exceeded", "Too large a request", 429,
			"This request alone costs more than the whole limit. Waiting does not help.", []string{"api"},
		}, ""},
		{"banned", refusedBy("banned", time.Hour), problem{
			types + "abnormal-usage-detected", "Blocked for a while", 429,
			"You were refused too often and are blocked for a while. Try again in 60 minutes.", []string{"api"},
		}, "3600"},
		{"blocked", refusedBy("blocked", Never), problem{
			types + "abnormal-usage-detected", "Blocked", 429,
			"You are blocked. Waiting does not help.", []string{"api"},
		}, ""},
		{"reduced", refusedBy("reduced", time.Second+1), problem{
			types + "temporary-reduced-capacity", "Temporarily reduced capacity", 503,
			"The service allows fewer requests than usual at the moment. Try again in 2 seconds.", []string{"api"},
		}, "2"},
		{"mode closed", refusedBy("closed", time.Second), problem{
			types + "temporary-reduced-capacity", "Service unavailable", 503,
			"The service cannot check your limit at the moment. Try again in 1 second.", []string{"api"},
		}, "1"},
		{"no decision", Decision{Wait: time.Second}, problem{
			types + "temporary-reduced-capacity", "Service unavailable", 503,
			"The service cannot check your limit at the moment. Try again in 1 second.", nil,
		}, "1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.d.Status(); got != c.want.Status {
				t.Errorf("the status is %d, want %d", got, c.want.Status)
			}
			var got problem
			if err := json.Unmarshal(c.d.Problem(c.want.Status), &got); err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("the problem is\n%+v, %v, want\n%+v", got, err, c.want)
			}
			h := http.Header{}
			Fields(0).Set(h, &c.d, time.Now())
			want := http.Header{"Cache-Control": {"no-store"}, "Content-Type": {"application/problem+json"}}
			if c.after != "" {
				want.Set("Retry-After", c.after)
			}
			if !reflect.DeepEqual(h, want) {
				t.Errorf("the header is\n%v, want\n%v", h, want)
			}
		})
	}
}

// The limit that refuses for longest says why, whatever its place.
func TestRefusalOfSeveralLimits(t *testing.T) {
	soon := Limit{Name: "soon", Quota: 1, Wait: time.Second, Reason: "quota"}
	later := Limit{Name: "later", Quota: 1, Wait: time.Hour, Reason: "banned"}
	never := Limit{Name: "never", Quota: 1, Wait: Never, Reason: "reduced"}
	for title, limits := range map[string][]Limit{
		"Too many requests":            {soon},
		"Blocked for a while":          {soon, later},
		"Temporarily reduced capacity": {soon, never, later},
	} {
		for range limits {
			d := Decision{Wait: time.Hour, Limits: limits}
			if got := d.denialKind().title; got != title {
				t.Errorf("%v: %s, want %s", limits, got, title)
			}
			limits = append(limits[1:len(limits):len(limits)], limits[0])
		}
	}
}

// A limit that only watches is no reason, even if it would refuse for longer.
func TestShadowIsNoReason(t *testing.T) {
	d := refusedBy("quota", time.Second)
	want := string(d.Problem(429))
	d.Limits = append(d.Limits, Limit{Name: "trial", Quota: 1, Wait: Never, Reason: "banned", Shadow: true})
	if got := string(d.Problem(429)); got != want {
		t.Errorf("the problem is\n%swant\n%s", got, want)
	}
}

func TestMode(t *testing.T) {
	for reason, want := range map[string]string{"ok": "", "quota": "", "open": "open", "closed": "closed", "local": "local"} {
		d := refusedBy(reason, time.Second)
		if got := d.Mode(); got != want {
			t.Errorf("%s: the mode is %q, want %q", reason, got, want)
		}
	}
}

func TestAllowed(t *testing.T) {
	d := Decision{Allowed: true}
	h := http.Header{}
	every.Set(h, &d, time.Now())
	if d.Status() != http.StatusOK || len(h) > 0 {
		t.Errorf("a request without a limit gets status %d and header %v", d.Status(), h)
	}
	// Neither a failure mode nor a policy that only watches is told to the caller.
	d.Limits = []Limit{
		{Name: "a", Quota: 5, Allowed: true, Reason: "open"},
		{Name: "b", Quota: 5, Allowed: true, Reason: "shadow", Shadow: true},
	}
	every.Set(h, &d, time.Now())
	if len(h) > 0 {
		t.Errorf("the header is %v, want none", h)
	}
}

// A person who reads the sentence comes back when the request can pass, and not much later.
func TestWhen(t *testing.T) {
	units := map[string]time.Duration{"second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour}
	for _, wait := range []time.Duration{
		0, 1, time.Second, time.Second + 1, 2 * time.Minute, 2*time.Minute + 1, time.Hour, 2*time.Hour + 1, 47 * time.Hour, 48*time.Hour + 1, 1 << 62,
	} {
		var n time.Duration
		var unit string
		sentence := string(appendRetryAdvice(nil, wait))
		if _, err := fmt.Sscanf(strings.TrimSuffix(sentence, "."), "Try again in %d %s", &n, &unit); err != nil {
			t.Fatalf("%q: %v", sentence, err)
		}
		said := n * units[strings.TrimSuffix(unit, "s")]
		if said < wait || said > wait+wait/2+time.Second || (n == 1) == strings.HasSuffix(unit, "s") {
			t.Errorf("%v: %s", wait, sentence)
		}
	}
}

// problem is a problem document as a caller decodes it.
type problem struct {
	Type     string   `json:"type"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Detail   string   `json:"detail"`
	Violated []string `json:"violated-policies,omitempty"`
}
