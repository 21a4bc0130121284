//go:build integration && !race

package engine

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestPatchesRestoreEveryCut interleaves writes of all three backings with drains, fuzzy dumps, expiry, full memory
// and restarts.
func TestPatchesRestoreEveryCut(t *testing.T) {
	for seed := range uint64(4) {
		random, ks := rand.New(rand.NewPCG(seed, 0)), patching(t)
		values, marks := map[uint64]string{}, map[string]uint64{}
		write := func() {
			name := largeKeys[random.IntN(len(largeKeys))]
			now := max(t0, ks.Latest()) + random.Int64N(3)*second/2
			i, add, what := random.IntN(400), random.IntN(3) > 0, random.IntN(100)
			var m markedValue
			change := func(tx *Tx) bool {
				m = marked(tx, name)
				if m.mark != 0 {
					changeLarge(t, tx, name, i, add)
					m = marked(tx, name)
				}
				return true
			}
			switch o, tx := ks.NewOverlay(), ks.Begin(now); {
			case what == 0:
				tx.Delete([]byte(name))
				tx.End()
			case what == 1:
				ks.Advance(now + largeLife*9/10)
				ks.Sweep(4)
			case what < 12:
				fillLarge(t, ks, name, 300)
			case what < 15:
				ks.SetMaxMemory(ks.UsedMemory())
				fallthrough
			case what < 50:
				change(tx)
				tx.End()
				ks.SetMaxMemory(0)
			case what < 75:
				ks.Atomic(o, now, change)
			default:
				change(o.Begin(now))
				if err := ks.Apply(now, o.Append(nil)); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range []markedValue{m, allMarked(ks)[slices.Index(largeKeys, name)]} {
				if value, ok := values[m.mark]; (ok && value != m.bytes) || (!ok && marks[m.bytes] != 0) {
					t.Fatalf("seed %d: the mark of %s does not follow its value", seed, name)
				}
				values[m.mark], marks[m.bytes] = m.bytes, m.mark
			}
		}
		var file, base, era [][]byte
		var dump *Dump
		for range 40 {
			if dump == nil && random.IntN(3) == 0 {
				dump, base, era = ks.Dump(), nil, nil
			}
			dumping := dump != nil
			for range 12 {
				write()
				if dumping && random.IntN(3) == 0 {
					var chunk []byte
					chunk, dumping = dump.Append(nil, 1)
					base = append(base, chunk)
				}
			}
			want, cut := allMarked(ks), ks.Cut()
			var delta []byte
			for more := true; more; write() {
				delta, more = cut.Append(delta, len(delta)+1)
			}
			file, era = append(file, delta), append(era, delta)
			if dump != nil && !dumping {
				file, dump = append(base, era...), nil
			}
			restored := restore(t, cut.Latest(), file)
			for range 2 { // replay is idempotent
				for i, got := range allMarked(restored) {
					if got != want[i] {
						t.Fatalf("seed %d: %s has %d bytes and mark %x, want %d and %x", seed, largeKeys[i], len(got.bytes), got.mark, len(want[i].bytes), want[i].mark)
					}
				}
				if err := restored.Load(delta); err != nil {
					t.Fatal(err)
				}
			}
			if random.IntN(10) == 0 {
				ks, dump = restored, nil
				ks.TrackPatches()
			}
		}
	}
}

func TestTailsRestoreEveryCutOfManySeeds(t *testing.T) { checkTailsRestoreEveryCut(t, 30) }
