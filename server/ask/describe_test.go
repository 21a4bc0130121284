package ask

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

func TestTheNextUnitOfALogIsItsOldestEntry(t *testing.T) {
	n := newNode(t, policy.FailError, "POLICY SET log sliding-log 2 1h")
	n.cut = false
	for _, want := range []time.Duration{time.Hour, 10 * time.Minute} {
		d, err := n.Limits([]Limit{{Policy: []byte("log"), Key: []byte("k"), Cost: 1}})
		if err != nil || !d.Allowed || d.Limits[0].Next != want {
			t.Errorf("%+v, %v, want the next unit in %v", d, err, want)
		}
		n.now += int64(50 * time.Minute)
	}
}

func TestALocalShareIsDescribedAtItsOwnRate(t *testing.T) {
	n := newNode(t, policy.FailLocal, "POLICY SET api token-bucket 30 30/h")
	n.cut = true
	d, err := n.Limits([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 10}})
	if err != nil {
		t.Fatal(err)
	}
	if q, w := d.Limits[0].Advertised(); q != 10 || w != 3600 || d.Limits[0].Next != 6*time.Minute {
		t.Errorf("q=%d;w=%d for %+v, want a third of 30 an hour", q, w, d)
	}
}
