package engine

import (
	"errors"
	"testing"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// A Redis value without content has no type, so no later start could load a checkpoint that holds one.

func TestReplayRejectsARedisValueWithoutContent(t *testing.T) {
	ks, err := New(Options{Track: true, Unwatched: true})
	if err != nil {
		t.Fatal(err)
	}
	record := codec.AppendPatchEntry(nil, codec.EntryCreate, 0, []byte("k"), limit.KindData, limit.Params{}, new(limit.Change))
	record = append(record, make([]byte, 8)...) // the latest time
	if err := ks.Replay(record); !errors.Is(err, ErrDamaged) {
		t.Errorf("Replay returns %v, want ErrDamaged", err)
	}
}

func TestApplyStoresNoRedisValueWithoutContent(t *testing.T) {
	const now = 1000
	for _, ban := range []int64{0, 2 * now} {
		ks, err := New(Options{Track: true, Unwatched: true})
		if err != nil {
			t.Fatal(err)
		}
		w := codec.EffectWriter{Now: now, Limits: map[limit.Params]uint64{}}
		w.Value(0, []byte("k"), &limit.Value{Kind: limit.KindData, Ban: ban}, true, 0, nil)
		if err := ks.Apply(now, w.Dst); err != nil {
			t.Fatal(err)
		}
		chunk, _ := ks.Cut().Append(nil, 1<<20)
		if err := VisitChunk(chunk, func(*Change) error { return nil }); err != nil {
			t.Errorf("with a ban until %d, the checkpoint is invalid: %v", ban, err)
		}
	}
}
