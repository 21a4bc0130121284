package engine

import (
	"bytes"
	"cmp"
	"sync"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// reaper frees orphans: overrides whose policy no longer has their mark. No decision sees them, and a new override
// replaces one as a whole, so each node may free them at its own pace, as it does expired keys.
type reaper struct {
	mu      sync.Mutex // taken before the lock of a stripe
	walking bool
	stripe  int
	cursor  uint64
}

// A step of the reaper reads reapSlots slots under one lock. The deletion of a policy waits for reapAtOnce steps, some
// milliseconds, and leaves the rest to Sweep.
const (
	reapSlots  = 64
	reapAtOnce = 128
)

// restart begins a new walk. The caller holds mu.
func (r *reaper) restart() { r.walking, r.stripe, r.cursor = true, 0, 0 }

// dropOverrides begins to free overrides, if next has ended any that were valid under old. No stripe may be locked.
func (ks *Keyspace) dropOverrides(old, next *policy.Set) {
	if next.Unmarked(old) {
		ks.reaper.mu.Lock()
		ks.reaper.restart()
		ks.reaper.mu.Unlock()
		ks.reap(reapAtOnce)
	}
}

// reap continues the walk, and reports whether it has further to go.
func (ks *Keyspace) reap(steps int) (more bool) {
	r := &ks.reaper
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.walking && steps > 0 {
		sh, done := &ks.shards[r.stripe], true
		sh.mu.Lock()
		if t := sh.tables[codec.Overrides]; t != nil {
			set, scratch := ks.policies.Load(), new(data.Value)
			var orphans [][]byte
			r.cursor, done = t.Scan(r.cursor, reapSlots, func(key []byte, v *limit.Value) {
				if isOrphan(set, key, v, scratch) {
					orphans = append(orphans, bytes.Clone(key))
				}
			})
			t.SetNow(ks.Latest())
			for _, key := range orphans {
				hash := ks.hash(key)
				t.Delete(hash, t.Find(hash, key), true)
			}
			steps--
		}
		sh.mu.Unlock()
		if done {
			r.stripe, r.cursor = r.stripe+1, 0
			r.walking = r.stripe < len(ks.shards)
		}
	}
	return r.walking
}

func isOrphan(set *policy.Set, key []byte, v *limit.Value, scratch *data.Value) bool {
	name, _, _ := bytes.Cut(key, []byte(":"))
	d, ok := v.Object.(*data.Object)
	p := cmp.Or(set.Get(name), set.Retired(name))
	if !ok || d.Type() != data.String || p == nil {
		return true
	}
	d.Open(scratch)
	return !p.Owns(scratch.Text())
}
