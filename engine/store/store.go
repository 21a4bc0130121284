// Package store defines the interface between the server's front ends and whatever executes their commands: a local
// engine, a Raft group, a shard router or a sidecar's upstream.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// The pipeline of a connection becomes one Batch. The server fills it and passes it to a Store. The Store
// runs every request, in order, through its Executor, and the replies come back as bytes. A Store may end a
// batch early, so that no client makes others wait or fills the memory. The session puts the remaining
// requests into its next batch.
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
	Brief bool     // give up if it would take long; then nothing is changed, and there is no reply

	// Atomic marks a script, transaction or the like among the requests of a batch that is not Atomic as a whole.
	// Only a cluster at ScriptsLevel takes such batches.
	Atomic bool

	Caller *Caller // nil: the command does not need it
}

// Outcome says what became of a batch.
type Outcome uint8

const (
	// Decided: the replies are in Out.
	Decided Outcome = iota
	// NotApplied: no decision was possible. Nothing of the batch was applied, and nothing ever will be. Out
	// is unchanged.
	NotApplied
	// Unknown: the whole batch may have been applied, may still be, or never. Out is unchanged.
	Unknown
)

// Batch is the part of a connection's pipeline that has arrived, in order. It is reused, so a Store must not
// keep any of it after Done.
type Batch struct {
	// Requests are the commands to decide, at least one. If the batch is Decided, the Store leaves only those
	// that were run: the first ones, and at least one unless the first is Brief.
	Requests []Request
	Out      []byte       // replies, appended in the order of the requests
	Done     func(*Batch) // called once, on any goroutine, if Run returned false

	// Atomic makes one command of all requests. They run at one time, nobody decides in between, and others
	// see the changes of all of them or none. All are run, however long their replies are, even after an
	// error. Executor.Execute may be called several times for each; only the last run counts. Within it,
	// Tx.Savepoint can undo a part.
	Atomic bool

	// OwnShard limits DBSIZE, SCAN, FLUSHALL and the like to the shard of this node. Cluster clients ask each shard
	// themselves.
	OwnShard bool

	// Unrelated says that the requests are those of different callers, as on a sidecar's connection. With shards, those of
	// gateways then run in any order, and each is told its own outcome if only some shards are down.
	Unrelated bool

	// Continued says that more of the pipeline follows this batch.
	Continued bool

	// Resent says that the requests may have been applied before, so no failure mode may answer them.
	Resent bool

	// Prepare runs the requests with engine.Tx.Prepare. Only a router sets it.
	Prepare bool

	// Modes has, for a router, the failure modes that the caller chose for the policies of each request. It may be empty.
	Modes [][]policy.FailMode

	// Outcome is set by the Store, if it is not Decided. Why says for people, in a few words, what prevented
	// a decision. Programs read it with Reason, and a Store may set it with SetReason.
	Outcome Outcome
	Why     string
	reason  Reason
}

// ReplyBytes is how many bytes of replies are enough for one batch.
const ReplyBytes = 64 << 10

// Executor runs requests on a transaction, in order, and appends their replies to out. It returns how many it
// has run. These are not all if the replies have reached ReplyBytes before the last, and none only if the
// first was Brief and has given up. The server's command table is the Executor. It must not keep any of the
// requests, or tx.
type Executor interface {
	Execute(tx *engine.Tx, requests []Request, out []byte) (reply []byte, ran int)
}

// Store decides batches. Many goroutines may use it at once, with one Batch each.
type Store interface {
	// Run decides the batch. It returns true if the replies are already in b.Out, or false if b.Done will be
	// called when they are.
	Run(b *Batch) bool

	// Update runs f where batches are decided, and returns when its changes are as safe as theirs. f may run
	// several times; only its last run counts. After ErrNotLeader nothing was written. After another error,
	// something may have been.
	Update(ctx context.Context, f func(*engine.Tx)) error
}

// ErrNotLeader means that another node of the cluster decides, or none.
var ErrNotLeader = errors.New("this node is not the leader")
