package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// randomFile is a base and deltas with every sort of change, many of them to the same keys.
func randomFile(t *testing.T, random *rand.Rand) (latest int64, chunks [][]byte) {
	ks := newKeyspace(t, Options{Track: true})
	ks.TrackPatches()
	now := int64(t0)
	appendToLog := func(tx *Tx, n int) {
		_, _ = tx.Window(limit.KindLog, fmt.Append(nil, "log:", n), limit.WindowLimit{Limit: 1e6, Period: dayNs}, 1, limit.Consume)
	}
	at(ks, now, func(tx *Tx) { leaveAccounts(t, tx) })
	for i := range 1500 {
		now += 1000
		at(ks, now, func(tx *Tx) { appendToLog(tx, i%3) })
	}
	for round := range 6 {
		everyKind(t, ks, now, 1)
		for range 1500 {
			now += random.Int64N(second / 500)
			at(ks, now, func(tx *Tx) {
				key := fmt.Append(nil, "key:", random.IntN(1500))
				switch what := random.IntN(100); {
				case what < 3:
					appendToLog(tx, what)
				case what < 20:
					tx.Delete(key)
				default: // some are full again at the end
					tx.Select(uint8(what % 2))
					_, _ = tx.Throttle(key, bucket(100, 1+int64(what%40), minuteNs), 1, limit.Consume)
				}
			})
		}
		if round == 3 {
			at(ks, now, func(tx *Tx) { tx.Select(1); tx.FlushDB() })
		}
		chunks = append(chunks, drain(ks.Cut(), 1+random.IntN(8000))...)
	}
	return ks.Latest(), chunks
}

// stored is all that a load leaves. The order of a dump is that of the records in their pages.
func stored(ks *Keyspace) string {
	return fmt.Sprintf("%+v\n%x", ks.Stats(0), bytes.Join(dumped(ks, 1<<20), nil))
}

func TestLoadAllLeavesWhatLoadDoes(t *testing.T) { compareLoadAllWithLoad(t, 1) }

func compareLoadAllWithLoad(t *testing.T, seeds ...uint64) {
	for _, seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		latest, intact := randomFile(t, random)
		ops := map[Op]bool{}
		_ = VisitChunk(bytes.Join(intact, nil), func(c *Change) error { ops[c.Op] = true; return nil })
		if !ops[OpPut] || !ops[OpDelete] || !ops[OpPatch] || !ops[OpFlushDB] || !ops[codec.OpPolicy] {
			t.Fatalf("seed %d: the file has only the operations %v", seed, ops)
		}
		truncated, bad := slices.Clone(intact), random.IntN(len(intact))
		truncated[bad] = append(slices.Clip(intact[bad]), byte(OpPut), 0, 1, 'k')

		for name, file := range map[string][][]byte{"intact": intact, "truncated": truncated, "wrong patch": withWrongPatch(t, latest, intact)} {
			each := func(load func([]byte) error) error {
				var buf []byte
				for i, chunk := range file {
					buf = append(buf[:0], chunk...)
					if err := load(buf); err != nil {
						return fmt.Errorf("chunk %d: %w", i, err)
					}
					clear(buf)
				}
				return nil
			}
			o := Options{Track: true, Shards: 1 << (3 * seed), MaxMemory: 1000}
			sequential := newKeyspace(t, o)
			sequential.Advance(latest)
			wantErr := each(sequential.Load)
			if errors.Is(wantErr, ErrDamaged) == (name == "intact") {
				t.Fatalf("seed %d, %s: Load returns %v", seed, name, wantErr)
			}
			want := stored(sequential)
			for _, helpers := range []int{0, maxHelpers} {
				ks := newKeyspace(t, o)
				ks.seed = sequential.seed
				ks.Advance(latest)
				var spawned sync.WaitGroup
				err := ks.newLoader(spawned.Go, helpers, 1<<random.IntN(12)).run(each)
				if fmt.Sprint(err) != fmt.Sprint(wantErr) {
					t.Errorf("seed %d, %s, %d helpers: the error is %v, want %v", seed, name, helpers, err, wantErr)
				}
				if got := stored(ks); got != want {
					t.Errorf("seed %d, %s, %d helpers: the keyspace differs:\n%.600s\nwant\n%.600s", seed, name, helpers, got, want)
				}
				if got, want := ks.budget.Above(1), sequential.budget.Above(1); got != want {
					t.Errorf("seed %d, %s, %d helpers: keys may grow to %d bytes above the limit, want %d", seed, name, helpers, got, want)
				}
				spawned.Wait()
			}
		}
	}
}

// withWrongPatch adds a chunk that can be decoded, but whose patch does not fit the value that is put before it.
func withWrongPatch(t *testing.T, latest int64, file [][]byte) [][]byte {
	key, tx := []byte("log:0"), restore(t, latest, file).Begin(latest)
	defer tx.End()
	tx.Exists(key)
	digest, _ := tx.v.Digest()
	patch := codec.AppendObjectChange(codec.AppendGuard(nil, digest), limit.KindLog, tx.v.Limit, &limit.Change{Log: limit.LogChange{Drop: 5000}})
	chunk := codec.AppendPut(nil, 5, key, &tx.v)
	chunk = append(append(codec.AppendHead(chunk, OpPatch, 5, key), byte(len(patch))), patch...)
	return append(slices.Clip(file), codec.AppendPut(chunk, 6, key, &tx.v), file[0])
}
