// Package store defines the interface between the server's front ends and the back end that executes their
// commands: a local engine, a Raft group, a shard router or a sidecar's upstream.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// The pipeline of a connection becomes one Batch. The server fills it and passes it to a Store. The Store runs
// every request, in order, through its Executor, and the replies come back as bytes. A Store may end a batch early,
// so that no client makes others wait or fills the memory. The session puts the remaining requests into its next
// batch.
package store

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// Request is one command: its name and arguments as the client sent them.
type Request struct {
	Args  [][]byte // Args[0] is the name; valid until the batch is done
	Cmd   int32    // index of the command in the server's table
	DB    uint8    // database the connection has selected, 0 to 15
	Proto uint8    // RESP version the reply is written in, 2 or 3
	Brief bool     // non-blocking mode: a command that would be slow is aborted, with no changes and no reply

	// Atomic marks a single request, such as a script or a transaction, as atomic within a batch that is not Atomic
	// as a whole.
	Atomic bool

	// Audited is set on the node that runs the request, if the request has made an audited change, also in a script or
	// a transaction.
	Audited bool

	Caller *Caller // nil if the command does not need to know its caller

	// Parsed, if not nil, is Args in the form that the Executor would parse them into. It never leaves this process.
	// Whoever changes Args must clear it.
	Parsed any
}

// Outcome says whether a batch was applied.
type Outcome uint8

const (
	// Decided: the replies are in Out.
	Decided Outcome = iota
	// NotApplied: no decision was possible. Nothing of the batch was applied, and nothing ever will be. Out
	// is unchanged.
	NotApplied
	// Unknown: the batch as a whole may have been applied, or may be applied later or never. Out is unchanged.
	Unknown
)

// Batch holds consecutive requests from a connection's pipeline. It is reused, so a Store must not keep any of it
// after Done.
type Batch struct {
	// Requests are the commands to run, at least one. If the batch is Decided, the Store truncates the slice to the
	// requests that ran. At least one runs, unless the first has Request.Brief set and aborts.
	Requests []Request
	Out      []byte       // replies, appended in the order of the requests
	Done     func(*Batch) // called once, on any goroutine, if Run returned false

	// Atomic runs all requests as one transaction: they share one timestamp, no other request runs in between, and
	// their changes become visible together. Every request runs, regardless of reply size or earlier errors.
	// Executor.Execute may be called several times for each request, and only the last run takes effect.
	// Tx.Savepoint can roll back part of a run.
	Atomic bool

	// OwnShard limits DBSIZE, SCAN, FLUSHALL and the like to the shard of this node. Cluster clients ask each shard
	// themselves.
	OwnShard bool

	// Unrelated means that the requests come from different callers, as on a sidecar's connection. With shards,
	// gateway requests may then run in any order, and each gets its own outcome if only some shards are down.
	Unrelated bool

	// Continued says that more of the pipeline follows this batch.
	Continued bool

	// Resent marks a retry of requests that may already have been applied. They must not be answered by a failure
	// mode.
	Resent bool

	// Prepare runs the requests as the prepare phase of a multi-shard request; see engine.Tx.Prepare. Such batches
	// originate in a router.
	Prepare bool

	// DefersSync means that the caller waits for the disk itself, so that several batches can share the wait. A
	// single node's store then sets Unsynced instead of waiting, and the caller clears it.
	DefersSync, Unsynced bool

	// Modes tells a router which failure mode the caller chose for each policy of each request. It may be empty.
	Modes [][]policy.FailMode

	// The Store sets Outcome if the batch is not Decided. The Why field explains a failure to humans. It is also
	// set in a Decided batch if some of the requests could not be decided. Code should read it with the Reason
	// method, and a Store may set it with SetReason.
	Outcome Outcome
	Why     string
	reason  Reason
}

// ReplyBytes is the total size of replies at which a batch is ended early.
const ReplyBytes = 64 << 10

// Executor runs requests in order on a transaction, appends their replies to out, and returns how many requests
// ran. It stops early once the replies reach ReplyBytes. It returns 0 only if the first request had Request.Brief
// set and aborted. Execute must not retain the requests or tx. The server's command table implements Executor.
type Executor interface {
	Execute(tx *engine.Tx, requests []Request, out []byte) (reply []byte, ran int)
}

// Store decides batches. Many goroutines may use it at once, with one Batch each.
type Store interface {
	// Run decides the batch. It returns true if the replies are already in b.Out, or false if b.Done will be
	// called when they are.
	Run(b *Batch) bool

	// Update runs f in a transaction on the state that batches use, and returns once its changes are as durable as
	// a batch's. f may run several times, and only the last run takes effect. ErrNotLeader means that nothing was
	// written. After any other error, the changes may or may not have been written.
	Update(ctx context.Context, f func(*engine.Tx)) error
}

// ErrNotLeader means that another node is the leader, or that there is no leader.
var ErrNotLeader = errors.New("this node is not the leader")
