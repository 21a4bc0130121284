// Package cluster replicates one keyspace over several nodes with Raft.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// A Group is one node's part of it, and a store.Store. Every node accepts batches of commands, and the leader
// runs them. Their changes go into the log, and their replies go out when a majority of the nodes has the
// changes on disk. A batch that changes nothing writes nothing, but waits until it is certain that this node
// is still the leader.
//
// docs/operate/failures.md says what is guaranteed, and docs/internals/invariants.md why that holds.
// There are no globals, so several Groups can live in one process. A Group without a port is a cluster of
// one node, which is how a single server keeps every decision.
//
// The package knows no commands and talks to no clients: the store.Executor that it gets runs the commands.
package cluster
