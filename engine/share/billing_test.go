package share

import (
	"bytes"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// During an outage, what was used counts until the billing day of the policy or the key, and not until the 1st.
func TestBillingDaysHoldInAnOutage(t *testing.T) {
	const day = int64(24 * time.Hour)
	now := time.Date(2027, 1, 31, 0, 0, 0, 0, time.UTC).UnixNano()
	agreed, err := engine.New(engine.Options{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	pro, wrong := policy.Parse([]byte("pro"), bytes.Fields([]byte("calendar-window 30 month DAY 10")))
	if wrong != nil {
		t.Fatal(wrong)
	}
	tx := agreed.Begin(now)
	if err := tx.SetPolicy(pro); err != nil {
		t.Fatal(err)
	}
	if err := engine.LayersOf(tx, tx.Policy([]byte("pro")), []byte("pro:own")).Push(engine.Override{Rule: policy.SameLimit, Day: 20, Until: engine.Forever}, false); err != nil {
		t.Fatal(err)
	}
	p, renews := tx.Policy([]byte("pro")), map[string]int64{"pro:usual": 10, "pro:own": 20}
	for key := range renews {
		if _, err := tx.Limit(p, []byte(key), 12, limit.Consume, nil); err != nil {
			t.Fatal(err)
		}
	}
	tx.End()
	s := New(3, 0, agreed)
	for days := range int64(3) {
		for key, on := range renews {
			tx := s.Begin(now+days*day, 0)
			d, err := tx.Limit(p, []byte(key), 1, limit.Consume, nil)
			tx.End()
			if err != nil || d.Limit != 10 || d.Remaining != 5-days || d.ResetMs != (on-days)*day/1e6 {
				t.Errorf("%s after %d days: %+v, %v", key, days, d, err)
			}
		}
	}
}
