package dispatch

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

func (n *node) checkLimits(limits []Limit) (answer.Decision, error) {
	d, _, err := n.Check(limits, Terms{})
	return d, err
}

func TestLimits(t *testing.T) {
	n := newNode(t, policy.FailOpen, "POLICY SET api token-bucket 20 100/m", "POLICY SET day fixed-window 3 1d UNIT content-bytes")
	n.cut = false
	ask := func(cost int64) answer.Decision {
		t.Helper()
		d, err := n.checkLimits([]Limit{{Policy: []byte("api"), Key: []byte("a b"), Cost: cost}, {Policy: []byte("day"), Key: []byte("a b"), Cost: 1}})
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	want := answer.Decision{Allowed: true, Limits: []answer.Limit{
		{Name: "api", Quota: 20, Window: 12 * time.Second, Allowed: true, Remaining: 0, Reset: 12 * time.Second, Reason: "ok"},
		{Name: "day", Quota: 3, Window: 24 * time.Hour, Unit: policy.ContentBytes, Allowed: true, Remaining: 2, Reason: "ok"},
	}}
	got := ask(20)
	want.Limits[0].Rate, want.Limits[0].Next = limit.Rate{Count: 100, Period: int64(time.Minute)}, 600*time.Millisecond
	want.Limits[1].Rate = limit.Rate{Count: 3, Period: int64(24 * time.Hour)}
	want.Limits[1].Reset = got.Limits[1].Reset // until midnight
	if !equal(got, want) {
		t.Errorf("allowed:\n got %+v\nwant %+v", got, want)
	}
	got = ask(5)
	if got.Allowed || got.Wait != 3*time.Second || got.Limits[0].Reason != "quota" || got.Limits[1].Remaining != 2 {
		t.Errorf("refused: %+v", got)
	}
	got = ask(21)
	if got.Allowed || got.Wait != answer.Never {
		t.Errorf("never: %+v", got)
	}

	_, err := n.checkLimits([]Limit{{Policy: []byte("nobody"), Key: []byte("k"), Cost: 1}})
	var wrong *Error
	if !errors.As(err, &wrong) || wrong.Down || !strings.HasPrefix(wrong.Text, "unknown policy 'nobody'") {
		t.Errorf("an unknown policy: %#v", err)
	}

	n.cut = true
	got = ask(20)
	if !got.Allowed || got.Mode() != "open" || got.Status() != http.StatusOK {
		t.Errorf("answered by mode open: %+v", got)
	}
	n.Mode = policy.FailError
	_, err = n.checkLimits([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 1}})
	if !errors.As(err, &wrong) || !wrong.Down {
		t.Errorf("not decided: %#v", err)
	}
}

func TestLimitsSayWhatCallersMayKnow(t *testing.T) {
	n := newNode(t, policy.FailError, "POLICY SET trial token-bucket 1 1/m SHADOW", "POLICY SET jobs concurrency 2 30s")
	n.cut = false
	d, err := n.checkLimits([]Limit{
		{Policy: []byte("trial"), Key: []byte("k"), Cost: 1},
		{Policy: []byte("jobs"), Key: []byte("k"), Cost: 1, Lease: []byte("id")},
	})
	if err != nil || !d.Limits[0].Shadow || d.Limits[1].Shadow || d.Limits[1].Unit != policy.ConcurrentRequests {
		t.Errorf("%+v, %v", d, err)
	}
}

func equal(a, b answer.Decision) bool {
	if a.Allowed != b.Allowed || a.Wait != b.Wait || len(a.Limits) != len(b.Limits) {
		return false
	}
	for i := range a.Limits {
		if a.Limits[i] != b.Limits[i] {
			return false
		}
	}
	return true
}

func TestALeaseIsNeverARequestID(t *testing.T) {
	n := newNode(t, policy.FailError, "POLICY SET p fixed-window 1 1h")
	n.cut = false
	for range 2 {
		if d, err := n.checkLimits([]Limit{{Policy: []byte("p"), Key: []byte("k"), Cost: 1, Lease: []byte("job")}}); err == nil {
			t.Errorf("a lease under a window: %+v", d)
		}
	}
}
