// Package transport is the network layer of the Redis port. It accepts connections, reads, validates and parses
// requests, passes them to the connection's Session, and writes the replies.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// It knows no commands and decides nothing. It protects the process: it limits the number of clients, the
// memory that each can use, and how long one may block or be silent. A fault in one connection ends only that
// connection.
//
// server.go accepts connections. conn.go serves each on a goroutine, on every system and for every
// net.Listener. On Linux, loop_linux.go serves plain connections on a few event loops, as long as they need
// not wait; submit_linux.go does that where they wait for commits. fairness.go keeps a
// flood from delaying other clients.
//
// The package holds no lock while it calls a Session or blocks.
package transport

import (
	"log/slog"
	"net"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Session is the protocol of one connection, without I/O. Only one goroutine at a time calls its methods.
type Session interface {
	// Command adds a command to the pipeline: its name and arguments, at least one word. They are valid until
	// the last Flush of the batch returns. After that their memory changes.
	//
	// wait allows a command that may take long or have a large reply. Without it, Command returns false for
	// such a command, and is called again with wait.
	Command(args [][]byte, wait bool) (taken bool)

	// Flush decides what was collected, in order, and appends the replies to out. It may wait, and does not
	// keep out. cut says that the client may have sent more at once than was collected. It is the same in all
	// calls for a batch.
	//
	// Once out has resp.FlushBytes, Flush stops after the current command and returns more. The transport
	// then writes, and calls again without new commands. So a client that reads its replies may ask for any
	// number, and a client that does not read gets no more decisions.
	//
	// If end is not nil, the connection must be closed after the replies. It says why. Whatever the client
	// sent after that command is ignored. If end has a method OverOutput that returns true, a reply was too
	// large.
	//
	// If end has a method Late, the connection stays open. A command that was added without wait would take
	// long. Late returns how many commands of the batch were run before it. That command and all after it
	// must be added again, with wait.
	Flush(out []byte, cut bool) (reply []byte, more bool, end error)

	// Messages appends messages from other clients, and reports whether more may come. It is called before
	// each wait for input, and after Server.Wake.
	Messages(out []byte) (all []byte, listens bool)

	// Authenticated reports whether the client has authenticated itself. It is called after each batch. While
	// it is false, the limits are lower and each command is flushed alone.
	Authenticated() bool

	// Closed is the last call, when the connection has ended.
	Closed()
}

// Submitter is a Session that an event loop can serve although its Flush waits.
type Submitter interface {
	// CanSubmit reports whether Submit is worth trying.
	CanSubmit() bool

	// Submit begins the next Flush, which must get the same cut, and returns without waiting. If it returns true,
	// answered is called once, on any goroutine and perhaps before Submit returns. If not, it has done nothing.
	// Flush or Closed may be called at any time after it.
	Submit(cut bool, answered func()) bool

	// Concluded is called after answered. It reports whether one call of Flush will finish the batch, without waiting.
	Concluded() bool
}

// ConnInfo is what a Session may know of its connection.
type ConnInfo struct {
	ID     uint64 // 1 for the first connection, never reused
	Remote net.Addr
	Local  net.Addr
	Unix   bool // a unix socket: the mode of its file decides who may connect
	TLS    bool // over TLS; the handshake is done

	Listener net.Listener // that has accepted it

	// Kill closes the connection at once, even in the middle of a reply. Any goroutine may call it, any
	// number of times.
	Kill func()
}

// Options are the settings of a Server.
type Options struct {
	// NewSession makes the Session of a new connection, on the goroutine of the connection.
	NewSession func(ConnInfo) Session

	// Admit returns the error line that refuses a new connection, such as "DENIED …", or "" to accept it. It
	// runs on the accepting goroutine and must not wait or panic. Nil accepts everyone.
	Admit func(net.Conn) string

	Limits resp.Limits // of one command; zero: resp.DefaultLimits

	// Loops is how many event loops serve plain connections that need not wait. With 0, and on systems other
	// than Linux, each connection has a goroutine. Sessions must decide at once what they accept without
	// wait. With FlushWaits, loops serve only those that are Submitters.
	Loops int

	// Turns is how many goroutines may work on deep pipelines at a time; the others wait in a fair queue. It should be
	// less than the number of processors. 0: any number.
	Turns int
	// FlushWaits says that Flush waits in a fair queue of its own, as for a commit. A turn then ends before it.
	FlushWaits bool
	// StartCommit is called by an event loop after it has submitted the batches of all ready connections. It returns true
	// if no later batch could be decided before these. It is required if sessions can submit.
	StartCommit func() (exclusive bool)

	MaxClients  int           // open connections at a time; 0: 10,000; below 0: no limit
	IdleTimeout time.Duration // a connection that is silent for longer is closed; 0: never

	Log *slog.Logger // nil: nothing is logged
}

// Limits that are not settings.
const (
	bufSmall = 4 << 10  // input buffer of a new or silent connection
	bufLarge = 64 << 10 // the largest input buffer between commands

	// At the latest after so many commands or bytes there is a Flush, so that neither the wait for the first
	// reply nor the memory grows with the pipeline. The rest of the pipeline is the next batch.
	batchCommands   = 1024
	batchBytes      = 64 << 10
	maxRetainedArgs = 8 * batchCommands // words for which memory is kept; most commands have fewer than 8

	writeTimeout = 10 * time.Second // for a client to read 64 KiB of its replies, or the rest of them

	// How much memory all connections together may use, in bytes, for commands too large for the ordinary
	// buffer, and as much for unread replies. It is at most one part in heldShare of the memory limit.
	maxHeld   = 1 << 30
	heldShare = 4
	// Clients that have not logged in get one part in anonymousShare of that, so they cannot keep the others out.
	anonymousShare = 4
)
