package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// heavies is what Top shows, with bounds only where there is one.
func heavies(tx *Tx, denied bool, count int) (all []string) {
	for _, h := range tx.Top(denied, count) {
		s := fmt.Sprintf("%s %d", h.Key, h.Estimate)
		if h.Bound > 0 {
			s += fmt.Sprint(" ±", h.Bound)
		}
		all = append(all, s)
	}
	return all
}

// TestTopShowsWhoIsBusyAndWhoIsRefused fails when a key of the database that was decided on
// is missing or misplaced, or what does not count does.
func TestTopShowsWhoIsBusyAndWhoIsRefused(t *testing.T) {
	p := NewPolicy(policy.Policy{Kind: limit.KindBucket, Limit: still(3).Params(), Scale: 100})
	shadowed := p
	shadowed.Shadow, shadowed.Plain = true, false
	long := strings.Repeat("long", 100)
	ask := func(t *testing.T, tx *Tx) {
		for i, key := range []string{"a", "b", "c", long} {
			for range 2 * (i + 1) {
				if _, err := tx.Throttle([]byte(key), still(3), 1, limit.Consume); err != nil {
					t.Fatal(err)
				}
			}
		}
		for range 5 {
			_, err := tx.Limit(&p, []byte("policy:k"), 1, limit.Consume, nil)
			_, err2 := tx.Limit(&shadowed, []byte("policy:shadow"), 1, limit.Consume, nil)
			_, err3 := tx.LimitAll([]Request{{Policy: &p, Key: []byte("all"), Cost: 1}, {Policy: &p, Key: []byte("none"), Cost: 0}})
			_, err4 := tx.Throttle([]byte("peeked"), still(1), 9, limit.Peek)
			if err != nil || err2 != nil || err3 != nil || err4 != nil {
				t.Fatal(err, err2, err3, err4)
			}
		}
		tx.Select(1)
		if _, err := tx.Throttle([]byte("other"), still(3), 1, limit.Consume); err != nil {
			t.Fatal(err)
		}
		tx.Select(0)
	}
	for where, run := range map[string]func(*testing.T, *Keyspace){
		"directly": func(t *testing.T, ks *Keyspace) {
			tx := ks.Begin(t0)
			defer tx.End()
			ask(t, tx)
		},
		"in an overlay": func(t *testing.T, ks *Keyspace) {
			o := ks.NewOverlay()
			ask(t, o.Begin(t0)) // this is not agreed on
			ask(t, o.Begin(t0))
			if n := len(ks.Begin(t0).Top(false, 10)); n != 0 {
				t.Errorf("%d keys are shown before they were decided on", n)
			}
			o.AddCounts()
		},
	} {
		t.Run(where, func(t *testing.T) {
			ks := newKeyspace(t, Options{})
			run(t, ks)
			tx := ks.Begin(t0)
			long := long[:256]
			want := []string{long + " 8", "c 6", "all 5", "policy:k 5", "policy:shadow 5", "b 4", "a 2"}
			if got := heavies(tx, false, 10); !slices.Equal(got, want) {
				t.Errorf("busy are %q, want %q", got, want)
			}
			if got := heavies(tx, false, 2); !slices.Equal(got, want[:2]) {
				t.Errorf("the two busiest are %q", got)
			}
			want = []string{long + " 5", "c 3", "all 2", "policy:k 2", "policy:shadow 2", "b 1"}
			if got := heavies(tx, true, 10); !slices.Equal(got, want) {
				t.Errorf("refused are %q, want %q", got, want)
			}
			tx.Select(1)
			if got := heavies(tx, false, 10); !slices.Equal(got, []string{"other 1"}) {
				t.Errorf("busy in another database are %q", got)
			}
			// A minute later each counts half, and after a reset nothing does.
			later := ks.Begin(t0 + 60*second)
			if got := heavies(later, false, 1); !slices.Equal(got, []string{long + " 4"}) {
				t.Errorf("a minute later %q is busy", got)
			}
			ks.Reset()
			if got := heavies(ks.Begin(t0), false, 1); got != nil {
				t.Errorf("%q is busy after a reset", got)
			}
		})
	}
}
