package cluster

import (
	"slices"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// bugSwitch lets this package's tests turn on seeded bugs without the tag stintbugs: bugs_test.go overrides Has.
// The override does not reach packages state and shard, so their bugs need the tag here.
type bugSwitch struct{ seeded.Switch }

// newBugSwitch turns on the bug of a test's Config, or else the bug that the environment names.
func newBugSwitch(bug seeded.Bug) bugSwitch {
	if bug == seeded.None {
		return bugSwitch{seeded.FromEnv()}
	}
	return bugSwitch{seeded.Switch{Selected: bug}}
}

// SeededNoSync reports whether the log is deliberately not synced.
func SeededNoSync() bool { return seeded.FromEnv().Has(seeded.NoSync) }

// dropReceipts is seeded.NoReceipts, for database 0.
func dropReceipts(ks *engine.Keyspace) {
	const receipts = engine.Databases + 1 // the hidden database after that of the overrides
	var deletes []byte
	ks.Walk(func(db uint8, key []byte) {
		if db == receipts {
			deletes = engine.AppendDelete(deletes, db, key)
		}
	})
	_ = ks.Install(ks.Latest(), deletes) // if it fails, the test finds no bug and says so
}

// breaksCommits reports whether commitWithBug must commit the effects of a round.
func (s bugSwitch) breaksCommits() bool { return s.Has(seeded.EarlyReply) || s.Has(seeded.EarlyDrop) }

// commitWithBug is commitEntry with seeded.EarlyReply or seeded.EarlyDrop.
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
	// The next round begins at once, and does not see the effects of this round.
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
