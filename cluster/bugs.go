package cluster

import "github.com/stint-dev/stint/engine"

// seeded is a deliberate fault, which the tests must find. Only tests of this package, and programs built
// with the tag stintbugs, have one.
type seeded string

const (
	noBug             seeded = ""
	bugNoFence        seeded = "nofence"        // entries count in any term
	bugVerifyLeader   seeded = "verifyleader"   // leadership is confirmed by Raft's VerifyLeader alone
	bugEarlyDrop      seeded = "earlydrop"      // the overlay is dropped before its entry is applied
	bugEarlyReply     seeded = "earlyreply"     // replies go out before the entry is committed
	bugNoSync         seeded = "nosync"         // the log is not synced
	bugNoSeal         seeded = "noseal"         // the source keeps deciding on slots that it copies
	bugNoClockWait    seeded = "noclockwait"    // the target decides on slots before its clock has reached the source's
	bugNoRevisionWait seeded = "norevisionwait" // a shard decides without a policy that the sender's revision has
	bugNoReceipts     seeded = "noreceipts"     // receipts are not replicated: a new leader has none
	bugNoGrantMove    seeded = "nograntmove"    // grants do not move with their slot
	bugNoLease        seeded = "nolease"        // the lease for stale denials never ends
	bugNoCommitBound  seeded = "nocommitbound"  // a follower commits entries that the request has not verified

	// The four waits of deferredLog.
	bugNoApplyWait  seeded = "noapplywait"  // a leader applies an entry that is not on its disk yet
	bugNoCommitWait seeded = "nocommitwait" // it tells followers that such an entry is committed
	bugNoAppendWait seeded = "noappendwait" // its next append overtakes that entry
	bugNoTermWait   seeded = "notermwait"   // it acknowledges that entry to its successor
)

// SeededNoSync reports whether the log is deliberately not synced.
func SeededNoSync() bool { return seededBug() == bugNoSync }

// dropReceipts is bugNoReceipts, for database 0.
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
