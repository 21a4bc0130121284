package engine

import (
	"bytes"
	"cmp"
	"sync"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// orphanReaper frees orphans: overrides and grants whose policy is gone or has another generation. Decisions ignore
// orphans, and a new record overwrites an orphan completely, so each node can free them at its own pace, like
// expired keys.
type orphanReaper struct {
	mu      sync.Mutex // lock order: before any stripe lock
	walking bool
	stripe  int
	dbIndex int // in policyOwnedDBs
	cursor  uint64
}

var policyOwnedDBs = codec.DatabasesWith(codec.PolicyOwned)

// Each reaper step reads reapSlots table slots under one lock. Deleting a policy runs up to reapAtOnce steps
// synchronously, which takes a few milliseconds, and leaves the rest to Sweep.
const (
	reapSlots  = 64
	reapAtOnce = 128
)

// restart begins a new walk. The caller holds mu.
func (r *orphanReaper) restart() { r.walking, r.stripe, r.dbIndex, r.cursor = true, 0, 0, 0 }

// startReapingOrphans starts freeing overrides and grants if the policy change from old to next has orphaned any.
// The caller must not hold a stripe lock.
func (ks *Keyspace) startReapingOrphans(old, next *policy.Set) {
	if next.Unmarked(old) {
		ks.reaper.mu.Lock()
		ks.reaper.restart()
		ks.reaper.mu.Unlock()
		ks.reapOrphans(reapAtOnce)
	}
}

// reapOrphans advances the scan for orphans by at most the given number of steps. It reports whether the scan is
// unfinished.
func (ks *Keyspace) reapOrphans(steps int) (more bool) {
	r := &ks.reaper
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.walking && steps > 0 {
		st, done := &ks.stripes[r.stripe], true
		st.mu.Lock()
		if t := st.tables[policyOwnedDBs[r.dbIndex]]; t != nil {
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
		st.mu.Unlock()
		if done {
			r.nextTable(len(ks.stripes))
		}
	}
	return r.walking
}

func (r *orphanReaper) nextTable(stripes int) {
	r.dbIndex, r.cursor = r.dbIndex+1, 0
	if r.dbIndex == len(policyOwnedDBs) {
		r.stripe, r.dbIndex = r.stripe+1, 0
		r.walking = r.stripe < stripes
	}
}

func isOrphan(set *policy.Set, key []byte, v *limit.Value, scratch *data.Value) bool {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := cmp.Or(set.Get(name), set.Retired(name))
	return p == nil || !isOwnedBy(p, v, scratch)
}

// isOwnedBy reports whether an override or grant record carries p's current generation.
func isOwnedBy(p *Policy, v *limit.Value, scratch *data.Value) bool {
	switch record := v.Object.(type) {
	case *layers.Record:
		return record.Mark == p.Overrides
	case *grants.Account:
		return record.Mark == p.Overrides
	case *data.Object:
		if record.Type() == data.String {
			record.Open(scratch)
			return p.Owns(scratch.Text())
		}
	}
	return false
}
