package cluster

import (
	"slices"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// bugSwitch wraps seeded.Switch so that bugs_test.go can override Has. This package's tests can then enable seeded
// bugs without the build tag stintbugs. Bugs in packages state and shard still need the tag.
type bugSwitch struct{ seeded.Switch }

// newBugSwitch enables bug, which a test sets in Config. If bug is seeded.None, the environment selects the bug.
func newBugSwitch(bug seeded.Bug) bugSwitch {
	if bug == seeded.None {
		return bugSwitch{seeded.FromEnv()}
	}
	return bugSwitch{seeded.Switch{Selected: bug}}
}

// SeededNoSync reports whether the seeded bug NoSync is enabled, which deliberately skips syncing the log.
func SeededNoSync() bool { return seeded.FromEnv().Has(seeded.NoSync) }

// dropReceipts implements the seeded bug NoReceipts by deleting the receipts of database 0.
func dropReceipts(ks *engine.Keyspace) {
	const receipts = engine.Databases + 1 // the hidden receipts database follows the overrides database
	var deletes []byte
	ks.Walk(func(db uint8, key []byte) {
		if db == receipts {
			deletes = engine.AppendDelete(deletes, db, key)
		}
	})
	_ = ks.Install(ks.Latest(), deletes) // on an error the bug has no effect, which fails the test
}

// hasCommitBug reports whether the enabled bug requires commitWithBug in place of commitEntry.
func (s bugSwitch) hasCommitBug() bool { return s.Has(seeded.EarlyReply) || s.Has(seeded.EarlyDrop) }

// commitWithBug is a deliberately broken commitEntry that implements seeded.EarlyReply and seeded.EarlyDrop.
func (p *proposer) commitWithBug(data []byte, now int64) error {
	batches := slices.Clone(p.ran)
	reply := func() {
		for _, pb := range batches {
			p.g.completeBatch(pb, stateInFlight, store.Decided, noReason)
		}
	}
	if p.g.bugs.Has(seeded.EarlyReply) {
		reply()
		return p.commitEntry(data, now)
	}
	// EarlyDrop: the next round starts immediately, and does not see this round's writes.
	future := p.g.raft.Apply(data, enqueueTimeout)
	p.ran = p.ran[:0]
	p.n++
	go func() {
		if future.Error() == nil {
			reply()
		}
	}()
	return nil
}
