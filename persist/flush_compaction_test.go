package persist

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// busyFake changes some of its keys for each cut.
type busyFake struct {
	*fake
	keys, perCut, next int
}

func (k *busyFake) Cut() checkpoint {
	for range k.perCut {
		k.next++
		k.set(fmt.Sprintf("key%04d", k.next%k.keys), uint64(k.next))
	}
	return k.fake.Cut()
}

// Each transaction takes longer than the interval, so the next flush is always due.
func TestCompactionKeepsUpWithFlushesThatNeverPause(t *testing.T) {
	const keys, keyBytes, chunk = 400, 16, 20
	const state = keys*keyBytes + keys/chunk*chunkHeader
	for _, perCut := range []int{keys, keys * 3 / 5, keys / 5} {
		synctest.Test(t, func(t *testing.T) {
			var f atomic.Pointer[Flusher]
			var most uint64
			o := Options{Interval: time.Millisecond, compact: 1, chunk: chunk * keyBytes, batch: 1}
			o.commit = func(write func() error) error {
				time.Sleep(time.Second)
				if f := f.Load(); f != nil {
					stored := f.st.hdr.base.bytes + f.st.hdr.deltaBytes()
					if f.job.checkpoint != nil {
						stored += f.job.delta.bytes - f.st.hdr.currentDelta().bytes
					}
					if f.job.dump != nil {
						stored += f.job.base.bytes
					}
					most = max(most, stored)
				}
				return write()
			}
			dir := t.TempDir()
			st, err := Open(dir, o)
			must(t, err)
			k := &busyFake{fake: newFake(), keys: keys, perCut: perCut}
			must(t, second(st.load(k)))
			started, err := st.Start()
			must(t, err)
			f.Store(started)
			time.Sleep(200 * time.Second)
			closed(t, started)
			if n := started.Info().Compactions; n < 3 || most > 4*state {
				t.Errorf("%d keys a flush: %d compactions, and up to %d bytes for a state of %d", perCut, n, most, state)
			}
			got, _ := peek(t, dir)
			same(t, got, k.fake, len(k.cuts))
		})
	}
}

func hashOf(t *testing.T, ks *engine.Keyspace) uint64 {
	t.Helper()
	view, err := ks.Freeze()
	must(t, err)
	return view.Hash()
}

// useHistories records a request for some of three customers on a day.
func useHistories(t *testing.T, ks *engine.Keyspace, day int, random *rand.Rand) {
	t.Helper()
	tx := ks.Begin(t0 + int64(day)*int64(24*time.Hour))
	defer tx.End()
	name := []byte("pro")
	if tx.Policy(name) == nil {
		p, wrong := policy.Parse(name, [][]byte{[]byte("calendar-window"), []byte("100"), []byte("day"), []byte("HISTORY"), []byte("8")})
		if wrong != nil {
			t.Fatal(wrong)
		}
		must(t, tx.SetPolicy(p))
	}
	for range 4 {
		must(t, second(tx.Limit(tx.Policy(name), fmt.Append(nil, "pro:", random.IntN(3)), 1, limit.Consume, nil)))
	}
}

// The images are taken after every transaction of flushes and compactions, some of which fail.
func TestAKillDuringACompactionLosesNoHistory(t *testing.T) {
	dir, o, disk, random := t.TempDir(), journaling(), new(trouble), rand.New(rand.NewPCG(1, 2))
	var want atomic.Pointer[uint64] // nil: the state is changing
	images := map[string]uint64{}
	o.chunk, o.batch, o.compact = 1, 1, 1
	o.commit = func(write func() error) error {
		before, err := want.Load(), disk.commit(write)
		if before != nil {
			image := killedCopy(t, dir)
			if before == want.Load() {
				images[image] = *before
			}
		}
		return err
	}
	f, ks := begin(t, dir, o)
	for day := 0; day < 14 || f.Info().Compactions < 3; day++ {
		if day == 100 {
			t.Fatal("no compaction comes to its end")
		}
		want.Store(nil)
		useHistories(t, ks, day, random)
		if day >= 10 {
			want.Store(new(hashOf(t, ks)))
		}
		disk.mode.Store([]int32{fine, fine, failAfter, fine, failBefore}[day%5])
		_ = f.Save()
	}
	disk.mode.Store(fine)
	closed(t, f)
	if len(images) < 15 {
		t.Errorf("only %d images", len(images))
	}
	for image, want := range images {
		st, err := Open(image, still())
		must(t, err)
		loaded := newKeyspace(t)
		must(t, second(st.Load(loaded)))
		must(t, st.Close())
		if hashOf(t, loaded) != want {
			t.Fatal("the state after a kill differs")
		}
	}
}

func TestABackupOfGrantsHasTheLevelOfWholeValues(t *testing.T) {
	dir, name := t.TempDir(), []byte("pro")
	f, ks := begin(t, dir, still())
	p, _ := policy.Parse(name, [][]byte{[]byte("calendar-window"), []byte("100"), []byte("day")})
	for order := range int64(10) {
		tx := ks.Begin(t0 + order)
		must(t, tx.SetPolicy(p))
		must(t, second(engine.GrantsOf(tx, tx.Policy(name)).Add([]byte("pro:acme"), fmt.Append(nil, order), 1)))
		tx.End()
		must(t, f.Save())
	}
	closed(t, f)
	backup := filepath.Join(t.TempDir(), "backup")
	must(t, second(Backup(dir, backup)))
	for source, level := range map[string]int{filepath.Join(dir, FileName): policy.InvoiceLevel, backup: policy.PlansLevel} {
		r, err := openReader(source, true)
		must(t, err)
		defer r.Close()
		loaded := newKeyspace(t)
		must(t, r.load(engineKeyspace{loaded}))
		if same := hashOf(t, loaded) == hashOf(t, ks); !same || r.level != level {
			t.Errorf("%s: level %d, want %d; the same state: %v", source, r.level, level, same)
		}
	}
}
