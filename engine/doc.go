// Package engine is the in-memory keyspace: it stores rate limit state and Redis values, and decides requests by token
// bucket, leaky bucket, window and concurrency limits.
//
// Applications may import it, to limit within one process without a server. It has no clock, goroutines, I/O or log:
// every transaction gets its time from the caller (unix nanoseconds). Any number of goroutines may use a Keyspace; each
// Tx, Cut and Dump belongs to a single goroutine.
//
// # Direct use
//
// Most programs should use package embedded, which takes care of these duties:
//
//   - Check every limit that you do not trust. Decisions do not validate a limit, and may panic on an invalid one.
//   - End each transaction promptly, because it may hold a lock. On a hot path, reuse one Tx per goroutine with
//     BeginInto, which does not allocate.
//   - Call Sweep about ten times a second. No command sees an expired key, but only Sweep frees its memory before
//     Options.MaxMemory is reached. At that limit a new key reclaims expired ones, or gets ErrOOM.
//   - Use one clock. Time never goes back, so a single timestamp in the future sticks. If the wall clock falls behind,
//     pass the difference to SetAhead, which calendar windows follow.
//   - With Options.Track, call Cut regularly, or the list of changed keys only grows.
//
// # Files
//
// A file's prefix names its subject. A file named after the prefix alone holds the subject's main type or code path.
//
//	keyspace_  the stripes, databases, clock and hash slots; inspecting, scanning, deleting and expiring keys
//	memory_    the memory limit, and the writes that may exceed it
//	tx_        the transaction core: Tx, its two backings, locks, savepoints and format levels
//	decide_    decisions: THROTTLE, policies, LimitAll, bans, leases, refunds, borrowing and tiers
//	policy_    storing and editing policies, rules and revisions
//	override_  the limits, exemptions and blocks of single keys and networks
//	receipt_   request IDs: repeats, settlement and eviction
//	quota_     calendar quotas: overage, grants, billing days, saved counts and undos
//	history_   the usage that invoices are made from, and its gaps
//	erase_     removing every record and trace of a key
//	state_     encoding and restoring state: checkpoints, snapshots, the journal and replicated write sets
//	redis_     Redis's own values, WATCH and TIME
//	stats_     statistics, top keys, recent denials and events for the log
//	model_     tests only: the reference models that the engine is compared with
//
// Three rules keep features apart from the core, and tests enforce them:
//
//   - A write goes to the record that was looked up last. After any other lookup, look the key up again: see tx_cursorcheck.go.
//   - Features do not test for an Overlay. The files tx_pending.go and tx_formatlevel.go hide the difference. For speed,
//     decideBucket and Tx.Add alone bypass the backing, and change a single node's records in place.
//   - The numbers of a stored limit or value are read through package view, and not by their position.
//
// # Locking
//
// The keys are spread over 64 stripes (Options.Shards), with a mutex each. Critical sections are short, and
// an uncontended lock costs less than the cache miss on the key. With several processors, a waiter spins for about
// 100 µs before it sleeps. Policies need no lock: they are immutable, and a change swaps the whole set, together with the
// retired policies and the revisions that are attached to it.
//
//  1. A transaction on single keys holds one lock, until its next key or End.
//  2. Several locks are taken in ascending order. Prefetching takes up to 32 in any order, but waits for none of them,
//     except that Ahead waits for its first.
//  3. Code under a stripe lock may briefly take a leaf mutex, but must not block on I/O or a channel. Journal.Append is
//     the exception. It runs under the locks so that no reader sees a change that is not recorded. Code that writes to
//     a table directly must add its own entry to the journal record.
//  4. Long work is split into steps that unlock in between, as in Scan, Sweep, checkpoints and snapshots. A sliding log
//     is one step, however large it is.
//
// # Transactions on several keys
//
// LimitAll knows its keys. It locks them all, and charges only if all allow and the memory suffices, so it never rolls
// back.
//
// Atomic runs scripts and MULTI, whose keys are unknown and which may take milliseconds. It runs without locks and
// buffers its writes, then locks the stripes involved and validates what it has read. After four conflicts it locks
// those stripes first, and after six all stripes, so that hot keys cannot starve it. Collections, sliding logs and
// leases are too large to validate, so a transaction that reads one keeps its lock. Atomic looks each key up three
// times and LimitAll twice, which is why both exist.
//
// # Checkpoints and snapshots
//
//   - Cut returns the changed keys as of one instant, for a flush.
//   - Dump returns all keys, each as of a different instant, for a compaction.
//   - Freeze returns all keys as of one instant, for a backup or a Raft snapshot.
//
// All three run concurrently with decisions. Cut and Freeze take all locks only to fix the instant, and then copy on
// write. That costs memory, but copying under the locks would stall every client.
//
// LoadAll restores a state on up to four processors. It decodes a round of changes and sorts them by stripe while
// helpers apply the previous round. Each stripe gets its changes in order, so the result is the same as with Load.
//
// # Replication
//
// The leader decides on an Overlay and encodes its write set, which the API calls effects. Once it is committed,
// every node calls Apply, the leader too. A write set has one timestamp, and holds values rather than commands, so
// clocks and versions cannot make replicas diverge. Sliding logs and other objects are sent as deltas. Only the overlay
// enforces the memory limit, by a conservative estimate, because Apply must succeed on every node.
//
// # Hidden databases
//
// Overrides, receipts, reset markers, histories and grants are records in databases that clients cannot select. So they are
// saved, replicated, expired and moved like any key, and need no lock of their own.
//
//	16     overrides, under the name of their key
//	17–32  receipts, the network counters that they were charged to, each hash slot's reset marker (floor), and erasure markers
//	33–48  reset markers, under the name of their counter
//	49–64  histories, under the name of their counter
//	65–80  grants, likewise
//	81     gaps in the recorded usage
//	82     counts of unrecorded usage
//	83–98  saved counts, under the name of their counter
//	99–114 reports, under the name of their receipt
//
// Each of the 16 databases has a counterpart in each range, which FLUSHDB also empties. Receipts and markers share an eighth
// of MaxMemory, and eviction victims are picked from a sample of 32,768 records. Floors are outside that bound, and take under 1
// MiB for a database. Reports have another sixteenth, and are never evicted.
//
// Settling gives nothing back to a sliding log once 10,000 entries have followed the request's,
// because it would have to move them all.
//
// # Large values
//
// The cost of most writes depends on the size of the change, not of the value. A value is large above 1 KiB, 256 log
// entries or 64 leases.
//
//   - A list, set, hash or sorted set is a copy-on-write B+ tree of 1 KiB pages. A transaction keeps up to 16 small
//     changes beside the tree and reads through them; only a longer one copies the paths that it changes. A sorted set
//     of more than 128 members has a second tree, by member.
//   - A sliding log is a ring. A refund moves all newer entries.
//   - Leases are one block. A decision scans 1 byte and moves up to 2 bytes for each lease.
//   - Loans are one sorted slice of up to 4,096 entries of 80 bytes, which a transaction copies and a checkpoint writes
//     whole. A bucket without loans takes two words. The slice is dropped by the first write after the last loan ends.
//   - A string is one slice, which APPEND and SETRANGE copy in a transaction and on a Raft leader.
//
// WATCH compares a 64-bit digest of the content, which is updated incrementally. Unlike a version number, it is the
// same on every node and after a restart. Below format level 5 a cluster hashes the whole value instead, so an EXEC
// that spans the rise of the level fails once, as after a conflict.
//
// After TrackPatches, a checkpoint holds the changes to a large value as a patch, guarded by the digest of the value
// that it applies to. Patches count as used memory. The whole value is written instead if its patch exceeds a quarter
// of its memory, after a ban, and at MaxMemory. Load keeps an expired large value until the next Sweep, because a later
// patch may extend its life.
package engine
