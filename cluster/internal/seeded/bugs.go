// Package seeded lists the cluster's seeded bugs: deliberate faults that the tests must find. In a server built
// with the tag stintbugs, STINT_TEST_BUG selects the bug to turn on (bugs_on.go). Without the tag, Switch.Has
// always returns false, and the compiler drops the faulty branches (bugs_off.go).
//
// To use bugs in tests without the tag, a package embeds Switch in its own type and overrides Has in a test file.
// The override exists only in that package's test binary.
package seeded

// Switch turns on at most one bug. The zero value turns on none.
type Switch struct{ Selected Bug }

// Bug is the name of a seeded bug.
type Bug string

// The seeded bugs.
const (
	None           Bug = ""
	NoFence        Bug = "nofence"        // entries are applied even if committed in a different term than they were computed in
	VerifyLeader   Bug = "verifyleader"   // leadership is confirmed by Raft's VerifyLeader alone
	EarlyDrop      Bug = "earlydrop"      // the overlay is dropped before its entry is applied
	EarlyReply     Bug = "earlyreply"     // replies go out before the entry is committed
	NoSync         Bug = "nosync"         // the log is not synced
	NoSeal         Bug = "noseal"         // the source shard keeps serving slots while it copies them
	NoClockWait    Bug = "noclockwait"    // the target shard serves moved slots before its clock has caught up with the source's clock
	NoRevisionWait Bug = "norevisionwait" // a shard with an older revision than the sender does not wait for a missing policy
	NoReceipts     Bug = "noreceipts"     // receipts are not replicated: a new leader has none
	NoGrantMove    Bug = "nograntmove"    // grants do not move with their slot
	NoLease        Bug = "nolease"        // the leader lease never expires, so a deposed leader keeps denying from stale state
	NoCommitBound  Bug = "nocommitbound"  // a follower commits entries that AppendEntries has not matched against the leader's log

	// Each of these bugs leaves a cluster stuck for as long as a fault stays.
	NoCallCheck      Bug = "nocallcheck"      // a follower that cannot call its leader stays ready
	SnapshotDeadline Bug = "snapshotdeadline" // a snapshot's connection may be silent for 8 s per MiB
	AppendDeadline   Bug = "appenddeadline"   // an append ends after a fixed time, although its bytes are arriving
	FixedElection    Bug = "fixedelection"    // an election gets no more time after slow votes
	NoHandover       Bug = "nohandover"       // a leader keeps leading although only its own disk is too slow
	NoSpareRelease   Bug = "nosparerelease"   // a spare follower never gets its next batch

	// Each of these bugs disables one of the four safeguards of package cluster's deferredLog.
	NoApplyWait  Bug = "noapplywait"  // a leader applies an entry that is not on its disk yet
	NoCommitWait Bug = "nocommitwait" // a leader tells followers that an entry is committed before its own fsync
	NoAppendWait Bug = "noappendwait" // a leader's next append does not wait for the previous fsync
	NoTermWait   Bug = "notermwait"   // a deposed leader acknowledges an unsynced entry to the new leader
)
