// Package shard coordinates the Raft groups of a sharded deployment. It adds shards, replicates the catalog, polls
// the other shards for the routing map, plans and runs slot moves, repairs ownership after a quorum loss, and takes
// backups.
//
// Each node has one Coordinator. It changes replicated state through [Host.EditShard] and [Host.NoteLoss], and
// provides the routes for requests. It does not enforce slot ownership: the proposer of package cluster checks each
// request against the committed slots, so a stale routing map delays a request but never misplaces it.
//
// # Where state is kept
//
// The log of shard 1 has the catalog and the plan, with a version. Each shard's own log has, for each slot, an
// epoch, the owner, and whether the slot is owned, sealed, incoming or absent. The routing map is a cache in each
// node, filled from polls and from rejected batches, in which the highest epoch wins.
//
// Shards call each other on their Raft ports without naming a cluster in the handshake, so they can exchange no
// Raft traffic. With a shared CA, every shard trusts every other fully.
//
// # Moving a slot
//
// The source's leader moves slots (move_source.go), and the target's receives them (move_target.go). The keyspace
// has no index by slot, so the source walks its keys once for 1,024 slots, and tracks writes to them from then on
// (move_keyindex.go).
//
//  1. Seal: the source checks the target's health, memory, clock and catalog. Then it raises the epoch and records the
//     target.
//  2. Copy: the target stores whole values, unless it has reached that epoch already. Its memory limit does not apply.
//  3. Own: the target takes ownership when it stores the last part. It first waits until its clock reaches the
//     source's send time, so that no key can use a window twice. If its clock is ahead, the moved keys refill early
//     by the difference.
//  4. Drop: the source deletes the keys, and then gives the slots up.
//
// Each step is committed through Raft, and a new leader resumes at Copy. The slow tests pause a move at each step,
// and then kill or partition either leader.
//
// # Backups
//
// The node that receives RAFT BACKUP coordinates (backup_collect.go), and stores nothing itself.
//
//  1. Each shard's leader finishes the slots that are moving, and pauses moves for a lease of two election timeouts,
//     which the coordinator renews.
//  2. Each leader takes a snapshot, shard 1 last. Shard 1's catalog is then at least as new as every copy, so each
//     override finds its policy.
//  3. The coordinator verifies that the snapshots come from exactly the shards that shard 1 lists, and that each
//     slot has one owner and is not moving. If not, the backup starts over, up to three attempts in all.
//  4. The snapshots are streamed in parts of 256 KiB while moves go on. A leader keeps its snapshot open until the
//     backup ends, or the coordinator has been silent for a minute (backup_export.go).
//
// A restore takes each key and its override from the owner of its slot. Policies, overrides of networks and loaded
// scripts come from shard 1, and the latest time is the newest of all shards.
//
// # Goroutines
//
// supervisePollers, and a pollLoop for each shard, run as long as Raft does (poll.go). While the node leads,
// moveLoop moves slots, and reconcile copies the catalog, ends the plan and repairs slots after a quorum loss.
package shard
