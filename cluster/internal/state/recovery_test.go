package state

import "testing"

func TestARecoveryThatIsRedoneCountsOnce(t *testing.T) {
	s := newState(t, false)
	s.o.Rename = "recovered"
	s.setShard(&Shard{ID: 1})
	first := s.snapshotHeader()

	// The start after a crash loads the snapshot of the first attempt.
	s.meta = first.Meta
	s.setShard(first.Shard)
	again := s.snapshotHeader().Shard
	if again.Recoveries != 1 || again.Catalog.Version != first.Shard.Catalog.Version {
		t.Errorf("%d recoveries and catalog version %d, want 1 and %d", again.Recoveries, again.Catalog.Version, first.Shard.Catalog.Version)
	}
}
