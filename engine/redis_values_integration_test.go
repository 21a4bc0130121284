//go:build integration && !race

package engine

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/data"
)

// TestRunsAreSmallEffects pushes what a limiter pushes for a request of a million units, and fails if that
// is more than a cluster takes at once.
func TestRunsAreSmallEffects(t *testing.T) {
	const now = int64(1e18)
	key, element := []byte("k"), []byte("1766493370.1234567")
	leader, follower := newKeyspace(t, Options{}), newKeyspace(t, Options{})
	o := leader.NewOverlay()
	push := func(times, each int) (size int) {
		tx := o.Begin(now)
		for range times {
			v, _, err := tx.Open(key, data.List)
			if err != nil {
				t.Fatal(err)
			}
			v.Push(true, slices.Repeat([][]byte{element}, each)...)
			if err := tx.Save(key); err != nil {
				t.Fatal(err)
			}
		}
		effects := o.Append(nil)
		size = len(effects)
		if size > o.Size() {
			t.Errorf("%d bytes of effects, Size said %d", size, o.Size())
		}
		for _, ks := range []*Keyspace{leader, follower} {
			if err := ks.Apply(now, effects); err != nil {
				t.Fatal(err)
			}
		}
		return size
	}
	push(1, 1)
	all := 200 * 5000 * len(element)
	if size := push(200, 5000); size > 200_000 {
		t.Errorf("%d bytes of effects for %d bytes of elements", size, all)
	}
	if freeze(t, follower).Hash() != freeze(t, leader).Hash() {
		t.Error("the follower has another state")
	}
}
