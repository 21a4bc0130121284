package dispatch

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

func TestTheNextUnitOfALogIsItsOldestEntry(t *testing.T) {
	n := newNode(t, policy.FailError, "POLICY SET log sliding-log 2 1h")
	n.cut = false
	for _, want := range []time.Duration{time.Hour, 10 * time.Minute} {
		d, err := n.checkLimits([]Limit{{Policy: []byte("log"), Key: []byte("k"), Cost: 1}})
		if err != nil || !d.Allowed || d.Limits[0].Next != want {
			t.Errorf("%+v, %v, want the next unit in %v", d, err, want)
		}
		n.now += int64(50 * time.Minute)
	}
}

func TestASpentBalanceTellsNoTime(t *testing.T) {
	n := newNode(t, policy.FailError, "POLICY SET zero calendar-window 0 day", "POLICY SET plan calendar-window 5 day",
		"GRANT zero paid 9 ID a KEEP", "LIMIT zero paid 8", "GRANT plan paid 9 ID a KEEP", "LIMIT plan paid 13")
	n.cut = false
	for _, c := range []struct{ policy, key, field, detail string }{
		{"zero", "unpaid", `"zero";r=0`, "Your balance"},
		{"zero", "paid", `"zero";r=1`, "Your balance"},
		{"plan", "paid", `"plan";r=1`, "Your balance"},
		{"plan", "unpaid", `"plan";r=5`, "more than the whole limit"},
	} {
		d, err := n.checkLimits([]Limit{{Policy: []byte(c.policy), Key: []byte(c.key), Cost: 10}})
		h := http.Header{}
		answer.RateLimit.Set(h, &d, time.Now())
		if problem := string(d.Problem(d.Status())); err != nil || h.Get("RateLimit") != c.field || !strings.Contains(problem, c.detail) {
			t.Errorf("%s:%s: %v, %s, %v", c.policy, c.key, h, problem, err)
		}
	}
}

func TestALocalShareIsDescribedAtItsOwnRate(t *testing.T) {
	n := newNode(t, policy.FailLocal, "POLICY SET api token-bucket 30 30/h")
	n.cut = true
	d, err := n.checkLimits([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 10}})
	if err != nil {
		t.Fatal(err)
	}
	if q, w := d.Limits[0].Advertised(); q != 10 || w != 3600 || d.Limits[0].Next != 6*time.Minute {
		t.Errorf("q=%d;w=%d for %+v, want a third of 30 an hour", q, w, d)
	}
}
