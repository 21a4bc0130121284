package cluster

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

func TestARefusalNamesTheOwnerAcrossNodes(t *testing.T) {
	inBackupSim(t, func(t *testing.T, s *backupSim) {
		g, b, done := s.node(0), batchOf("take k 1"), make(chan struct{})
		b.Done = func(*store.Batch) { close(done) }
		g.RunOn(2, b, time.Now())
		<-done
		want := store.SlotRecord{Last: slot.Count - 1, Shard: store.FirstShard}.Reason()
		if b.Outcome != store.NotApplied || b.Reason() != want || b.Why != want.String() {
			t.Errorf("outcome %d, %#v", b.Outcome, b.Reason())
		}
		if n := g.Status().NotApplied + s.node(s.second()).Status().NotApplied; n != 0 {
			t.Errorf("%d batches count as not applied, although a router retries them", n)
		}
	})
}

// No virtual time passes in this test, so no poll can have changed the map.
func TestARefusalUpdatesTheRoutingMap(t *testing.T) {
	inBackupSim(t, func(t *testing.T, s *backupSim) {
		g := s.node(0)
		movedTo2 := func(n uint16) store.Reason { return store.SlotRecord{First: n, Last: n, Epoch: 9, Shard: 2}.Reason() }
		seen := uint16(0)
		b := &store.Batch{Done: func(*store.Batch) { seen = g.Shards().Owner[7] }}
		g.deliverOutcome(&pendingBatch{batch: b}, store.NotApplied, movedTo2(7))
		if seen != 2 {
			t.Errorf("the router retries on shard %d", seen)
		}
		g.deliverOutcome(&pendingBatch{batch: b}, store.NotApplied, store.ParseReason(store.CauseMoved.Reason(": without a record").String()))
		if g.Shards().Owner[0] != store.FirstShard {
			t.Errorf("after a refusal without a record, shard %d has slot 0", g.Shards().Owner[0])
		}
	})
}
