// Package cluster replicates one keyspace over several nodes with Raft.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// A Group is one node's replica, and implements store.Store. Every node accepts batches of commands, and the leader
// runs them. Their changes go into the log, and their replies go out when a majority of the nodes has the changes
// on disk. A batch that changes nothing needs no entry, but waits for a quorum to confirm that this node is still
// the leader, as in Raft's read index protocol.
//
// docs/internals/invariants.md lists the rules that make this safe. There are no globals, so several Groups can
// live in one process. A Group without a port is a cluster of one node, which is how a single server makes every
// decision durable.
//
// The package knows no commands and talks to no clients: the store.Executor that it gets runs the commands.
//
// # Files
//
//	node_        Config, Open and Close; identity, status and statistics; whether the node serves; fail-stop
//	write_       the write path: the queue, the proposer, fairness and deadlines
//	read_        requests without a log entry: confirming the leadership, slow reads and stale denials
//	forward      sending batches to the leader
//	leader_      finding and reaching the leader, elections, beginning to lead, acknowledgements, resignation and transfer
//	clock        the decision clock, and the wall clock of the majority
//	raft_        running hashicorp/raft: its outgoing and incoming requests, snapshots and logger
//	log_         guards around the Raft log, and its replay at a start
//	port_        setting up the Raft port and its transport, and the calls on it that are not Raft's
//	join         how a new node finds a cluster, or bootstraps one
//	member_      adding, promoting and removing members; their reports; the --members file and its reconciler
//	splitbrain_  split-brain detection for a node and for a single server
//	backup       taking a backup, and bootstrapping a cluster from one
//	recover_     recovery from the loss of a quorum, and the gap that it leaves in usage
//	shard_       this group's part in sharding
//	bugs         seeded bugs and other hooks for tests
//
// # Internal packages
//
// None of them knows Group. A package that needs the running node declares an interface named Host.
//
//	state       the replicated state machine, and the formats of entries and snapshots
//	port        connections between nodes
//	rpc         the kinds of calls, and their errors
//	pacing      delays the leader's requests that no commit waits for
//	peer        probes: which node is at an address
//	identity    a node's ID and marks in the stable store
//	failover    the failure detector, which starts an election when the leader is lost
//	splitbrain  finds a second cluster or server at this cluster's addresses
//	recovery    the safety checks and the stored request of a quorum recovery
//	shard       the shard coordinator
//	seeded      the list of seeded bugs, and their switch
//
// # The write path
//
// Group.Run (write_queue.go) takes a batch, and a follower forwards it (forward.go). The leader's proposer
// (write_proposer.go) runs all queued batches on an overlay of the committed state, and proposes the write set as
// one entry (group commit).
//
//   - The leader syncs an entry while it replicates it, so a commit takes one sync and one round trip
//     (log_deferredsync.go). Changes of the members, barriers and all entries of a bbolt log are synced before they are
//     sent.
//   - An entry of plain usage goes at once only to the fastest majority, and to the other followers in batches
//     (raft_pacing_wiring.go).
//   - For denials the leader only confirms its leadership, and appends at most one entry a second to advance the time.
//     It does not rely on Raft's VerifyLeader, which also counts responses to requests from before the batch arrived.
//   - A round ends after 10 ms, and the rest goes into the next entry in a fair order (write_fairness.go), so that one client
//     cannot starve the others. Entries grow only while their commits are quick. Slow reads such as SCAN run
//     concurrently.
//   - A batch times out only if its leader makes no progress (write_deadline.go). Overload causes backpressure
//     instead, because each connection has only one batch in flight.
//
// A batch that is not decided has a store.Reason: a cause that programs branch on, and a text for people. Only the
// text travels between nodes, and other releases match it. So package store alone formats and parses it.
//
// # The life of a node
//
// A new node probes the nodes of --join (join.go). If all are new, one of them bootstraps the cluster. Otherwise
// the leader adds the node as a non-voter, and promotes it when it has kept up for 5 seconds (member_changes.go). A
// server ID has a random part that is created with the data directory, and the handshake names the cluster, the
// sender and the receiver. Each node reports to the leader four times a second (member_healthreport.go).
//
// A follower has caught up if it had every committed entry within the last two election timeouts, and has been
// reachable since. It gets up to 256 entries or 4 MiB per round trip, which is 3,200 entries a second at 80 ms. If
// the quorum commits faster than that, a distant follower stays behind and is never ready.
//
// At a restart, the node applies its log up to the second-to-last proposal (log_replay.go). A leader has one entry
// in flight, so each proposal proves that its predecessor is committed. An empty entry follows each election and
// each change of a policy or an override, so that the replay includes that change.
//
// At shutdown, a leader pauses its proposer between two entries, and transfers the leadership to a voter that has
// the whole log (leader_transfer.go). Then it tells its peers to stop forwarding, and closes its port when they have
// all their replies. The peers resend any rejected batches to the new leader.
//
// A leader also hands over if only its own disk makes commits late (leader_slowdisk.go).
//
// A snapshot starts between two entries, when the log has grown by half the size of the last snapshot and by at
// least Config.SnapshotBytes.
//
// # Time
//
// A new leader starts from its wall clock, unless that is more than 5 s ahead of what the log and its peers' clocks
// suggest. From then on it uses only its monotonic clock. If a decision's time is more than a second past the log's
// latest timestamp, the leader commits the new time before it replies.
//
// Each node reads the voters' wall clocks every second, and a new leader does so before it decides. A node's offset
// between the wall clock and the decision clock changes only if a majority contradicts it. The offset converts unix
// times and calendar windows, and is not in the log.
//
// # Goroutines
//
// These run as long as Raft does:
//
//	watchLeader               tracks the leader, and starts and stops leading
//	runReportLoop             reports to the leader, or looks for peers
//	waits.run                 asks the members whether they wait for a disk or a snapshot
//	clock.watchWallClocks     compares the voters' wall clocks
//	failover.Run              probes the leader and polls the voters
//	removalWatch.watch        finds out whether this node was removed
//	recoveryWatch.watch       finds out whether the cluster was recovered without this node
//	reconciler.run            brings the members in line with --members
//	inbox.run                 checks and corrects the requests of peers, and passes them to Raft
//	deferredLog.runFlushLoop  writes and syncs the leader's entries
//	takeSnapshots             takes snapshots
//
// These run while the node leads:
//
//	runLeaderLoop             runs the proposer
//	maintainMembership        promotes non-voters and removes departed nodes
//	progress.watchForStall    resigns if nothing is committed
//
// The periodic ones wake together (engine/grid), so a wait may be shorter than its period.
//
// runJoinLoop runs until the node is a member, and splitBrain.Run checks for a split brain from the start. Slow
// reads and slow responses to peers get a goroutine each. Raft, the transport and the shard coordinator have their
// own.
//
// # Locks
//
//	lock           protects                                  may be held while locking
//	writing        one snapshot taken or installed           freeze
//	freeze         one snapshot or hash at a time            state
//	state          the state, while entries or batches run   state.Applied, the engine's stripes, peers.mu
//	state.Applied  the state, against stale denials          the engine's stripes, peers.mu
//	peers.mu       the coordinator's polls and routing map   its spawnMu
//	mu             the known leader and the queued batches   memberWait.mu, writeTimer.mu
//	failover.mu    this node's ballot in a poll              elections.mu
//	elections.mu   the times of this node's votes            reloading
//	pacer.mu       the delayed requests                      nothing
//	reloading      Raft's reloadable settings                nothing
//	changing       one change of the members at a time       nothing
package cluster
