//go:build integration && !race

package engine

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/data"
)

// TestRunsAreSmallEffects pushes what a limiter pushes for a request of a million units, and fails if that
// is more than a cluster takes at once, or if a node of a release that cannot read runs gets one.
func TestRunsAreSmallEffects(t *testing.T) {
	const now = int64(1e18)
	key, element := []byte("k"), []byte("1766493370.1234567")
	var hashes [2]uint64
	for i, level := range []int{data.RunsLevel, data.RunsLevel - 1} {
		leader, follower := newKeyspace(t, Options{}), newKeyspace(t, Options{})
		o := leader.NewOverlay()
		o.Level = level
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
		if size := push(200, 5000); (level == data.RunsLevel && size > 200_000) || (level < data.RunsLevel && size < all) {
			t.Errorf("at level %d: %d bytes of effects for %d bytes of elements", level, size, all)
		}
		hashes[i] = freeze(t, leader).Hash()
		if freeze(t, follower).Hash() != hashes[i] {
			t.Errorf("at level %d the follower has another state", level)
		}
	}
	if hashes[0] != hashes[1] {
		t.Error("the state depends on the level")
	}
}
