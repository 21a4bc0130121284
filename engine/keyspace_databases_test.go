package engine

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// A kind of record that these miss would outlive the keys that it belongs to.
func TestFlushAllAndResetReachEveryKindOfRecord(t *testing.T) {
	for db := range uint8(codec.TotalDatabases) {
		ks := newKeyspace(t, Options{})
		ks.stripes[0].tables[db] = ks.newTable(db)
		tx := ks.Begin(t0)
		tx.FlushAll()
		tx.End()
		if kept, want := ks.hasTable(int(db)), codec.SpaceOf(db).Size == 1; kept != want {
			t.Errorf("FlushAll keeps database %d: %v, want %v", db, kept, want)
		}

		ks.stripes[1].tables[db] = ks.newTable(db)
		ks.Reset()
		if ks.hasTable(int(db)) {
			t.Errorf("Reset keeps database %d", db)
		}
	}
}

func TestWhichKindsOfRecordAlwaysNeedASync(t *testing.T) {
	billed := []uint8{codec.Ledgers, codec.Grants, codec.Gaps, codec.Unrecorded}
	ks := newKeyspace(t, Options{})
	for db := range uint8(codec.TotalDatabases) {
		tx := ks.Begin(t0)
		tx.noteWrite(db, []byte("no-policy:key"), limit.KindData)
		if want := slices.Contains(billed, codec.SpaceOf(db).Base); tx.NeedsSync() != want {
			t.Errorf("a write to database %d needs a sync: %v, want %v", db, tx.NeedsSync(), want)
		}
		tx.End()
	}
}
