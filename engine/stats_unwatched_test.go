package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

func TestUnwatchedKeepsNothingForTop(t *testing.T) {
	for _, unwatched := range []bool{false, true} {
		ks, shown := newKeyspace(t, Options{Unwatched: unwatched}), 1
		if unwatched {
			shown = 0
		}
		for _, begun := range []string{"new", "reset"} {
			tx := ks.Begin(t0)
			allowed := int64(0)
			for range 20 {
				r, err := tx.Throttle([]byte("k"), still(10), 1, limit.Consume)
				if err != nil {
					t.Fatal(err)
				}
				allowed += r.Allowed
			}
			if allowed != 10 {
				t.Errorf("unwatched %v, %s: %d of 20 are allowed, want 10", unwatched, begun, allowed)
			}
			for _, denied := range []bool{false, true} {
				if n := len(tx.Top(denied, 10)); n != shown {
					t.Errorf("unwatched %v, %s, denied %v: %d keys are shown, want %d", unwatched, begun, denied, n, shown)
				}
			}
			ks.Reset()
		}
	}
}

func TestUnwatchedCountsNothingByPolicy(t *testing.T) {
	bans := policy.Policy{
		Name: "p", Kind: limit.KindBucket, Limit: still(1).Params(), Scale: 100,
		Ban: policy.Ban{After: 1, Within: second, For: second},
	}
	for unwatched, want := range map[bool]PolicyCounts{
		false: {Allowed: 1, Banned: 2, Units: 1, Near: 1, Bans: 1},
		true:  {},
	} {
		ks := newKeyspace(t, Options{Unwatched: unwatched})
		tx := ks.Begin(t0)
		if err := tx.SetPolicy(bans); err != nil {
			t.Fatal(err)
		}
		for i, want := range []policy.Reason{ReasonOK, ReasonBanned, ReasonBanned} {
			if d, err := tx.Limit(tx.Policy([]byte("p")), []byte("k"), 1, limit.Consume, nil); err != nil || d.Reason != want {
				t.Errorf("unwatched %v, decision %d: %v, %v, want %v", unwatched, i, d.Reason, err, want)
			}
		}
		tx.End()
		if s := ks.PolicyStats(); len(s) != 1 || s[0].PolicyCounts != want {
			t.Errorf("unwatched %v: %+v, want %+v", unwatched, s, want)
		}
		if s := ks.Stats(t0); s.Allowed != 1 || s.Refused != 2 || (s.Unnamed == [2]int64{1, 2}) != unwatched {
			t.Errorf("unwatched %v: %d allowed, %d refused, of no policy %d", unwatched, s.Allowed, s.Refused, s.Unnamed)
		}
	}
}
