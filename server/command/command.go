// Package command has the table of commands, and the commands on keys. A row of the table has the name of a
// command, its number of arguments, where its keys are, and the function that runs it. The checks of the
// arguments, the replies of COMMAND and docs/reference/commands.md all come from it. The details and examples of that page
// are in reference.md.in, beside this file.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// There are two kinds of commands. A store command is a function on an engine.Tx. A store runs it through the
// Executor, on any goroutine. This package has the ones on limits and keys. A connection command works on the
// state of one connection, and the session of the connection runs it between two batches. Those are in
// package introspect, because they describe the server, which this package does not know.
//
// The package does no I/O and starts no goroutine. A table never changes, so any goroutine may read it.
package command

import (
	"log/slog"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/traits"
	"github.com/stint-dev/stint/server/resp"
)

// Command is one row of the table. Exactly one of Run, Conn and Sub is set, except that a container may have
// Conn too: for a call by itself or, if its arity rules that out, for unknown subcommands.
type Command struct {
	Name    string // lower case; for a subcommand only its own part, "setname"
	Group   string // one of Groups
	Syntax  string // the arguments after the name as in the documentation: key capacity [cost] [PEEK | FORCE]
	Summary string // one sentence without a full stop
	Since   string // first release of stint in which it works; for a subcommand, empty if that is its container's

	// Names for the elements of an array that the command replies, and for those of each array within it.
	// Empty if the reply explains itself.
	Reply, Rows string

	// Arity counts the name (both words of a subcommand) and the arguments: exactly this many if above 0, at
	// least -Arity if below.
	Arity int
	Flags Flags

	// The keys are at FirstKey, FirstKey+Step … LastKey, counted from the name. A negative LastKey counts
	// from the end (-1 is the last argument). If the command has no keys, FirstKey and Step are 0.
	FirstKey, LastKey, Step int

	// Keys finds the keys of a command whose other arguments move them, or returns nil if those are invalid.
	// args has all words and suits the arity. nil: the three positions above are exact.
	Keys func(args [][]byte) [][]byte

	// Traits says which permissions the command needs on which keys, on which shards it runs, whether it is audited,
	// and whether a sidecar serves it. A row from another module leaves it zero: its key positions route it, and need %RW.
	Traits traits.Set

	// Secret reports whether word i of args, above 0, may be a password, which SLOWLOG must not show; nil:
	// none is. A typing error in the words before must not reveal one.
	Secret func(args [][]byte, i int) bool

	// Policies returns the policies under which the command decides. args has all words. Failure modes answer
	// only commands that have this function.
	Policies func(args [][]byte) [][]byte

	// GivesUp says that the command obeys Ctx.Brief, so it can be tried where nothing may take long.
	GivesUp bool

	Run  func(*Ctx)     // a store command
	Conn func(*ConnCtx) // a connection command
	Sub  []Command      // a container: the second word selects one of these

	full   string   // "client|setname"; for other commands the name
	index  int32    // position in the table's list
	parent *Command // the container of a subcommand
	check  check.Command
}

// FullName is the name in errors and replies of COMMAND: client|setname.
func (c *Command) FullName() string { return c.full }

// Usage is the command as people type it.
func (c *Command) Usage() string {
	return strings.TrimSpace(strings.ToUpper(strings.ReplaceAll(c.full, "|", " ")) + " " + c.Syntax)
}

// Index is the number of the command in the table, for store.Request.Cmd. Only tables of the same build of
// the program have the same numbers, so never store or send it.
func (c *Command) Index() int32 { return c.index }

// decisionReply names the integers that every decision replies.
const decisionReply = "allowed limit remaining wait_ms reset_ms"

// isRedisCommand reports whether Redis has the command too.
func (c *Command) isRedisCommand() bool {
	return c.Group != "limits" && c.Group != "policies" && !strings.HasPrefix(c.full, "raft") && !strings.HasPrefix(c.full, "shards")
}

// Store reports whether the command runs on the store and not on the connection.
func (c *Command) Store() bool { return c.Run != nil }

// Immediate reports whether the command is always decided at once and has a small reply.
func (c *Command) Immediate() bool { return c.Flags&(Fast|Slow) == Fast }

// isFastSingleKey reports whether the command is short and has one key: its first argument, or its second if the first
// is a policy.
func (c *Command) isFastSingleKey() bool {
	return c.FirstKey > 0 && c.FirstKey == c.LastKey && c.Run != nil && c.Immediate()
}

// Takes reports whether the command can have n words, the name included.
func (c *Command) Takes(n int) bool {
	if c.Arity >= 0 {
		return n == c.Arity
	}
	return n >= -c.Arity
}

// Groups are the families of commands in the order of the documentation.
var Groups = []string{"limits", "policies", "strings", "hashes", "lists", "sets", "sorted sets", "scripts", "transactions", "messages", "keys", "connection", "server", "cluster"}

// Flags say what a command does, for the session and for COMMAND.
type Flags uint16

// The flags.
const (
	Write    Flags = 1 << iota // may change the keyspace
	ReadOnly                   // reads the keyspace
	DenyOOM                    // may need memory: rejected at the memory limit
	Admin                      // changes or saves the server
	Fast                       // constant time, or nearly, and a small reply
	NoAuth                     // runs before authentication
	Slow                       // may take long or have a large reply: runs alone, and not on an event loop
	Atomic                     // changes several keys as one: store.Batch.Atomic
)

// FlagWords are the words that COMMAND replies, in the order of the bits.
var FlagWords = []struct{ Word, Means string }{
	{"write", "may change what a key holds"},
	{"readonly", "only reads keys"},
	{"denyoom", "may need memory, and is rejected with OOM when it does and `--max-memory` leaves none"},
	{"admin", "is about the server as a whole, not about a key"},
	{"fast", "takes the same short time however many keys there are"},
	{"no_auth", "runs before the connection has given its password"},
	{"slow", "may take longer the more keys there are"},
	{"atomic", "does everything at one time, and nobody decides in between"},
}

// Names lists the words of the flags that are set.
func (f Flags) Names() []string {
	var out []string
	for i, w := range FlagWords {
		if f&(1<<i) != 0 {
			out = append(out, w.Word)
		}
	}
	return out
}

// Decider decides on limits. It is an engine.Tx, or in an outage something else with the same methods.
type Decider interface {
	Policy(name []byte) *engine.Policy
	Throttle(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error)
	Leak(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error)
	Window(kind limit.Kind, key []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error)
	Acquire(key []byte, l limit.LeaseLimit, cost int64, m limit.Mode, id []byte) (limit.Result, error)
	Limit(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (engine.Decision, error)
	LimitAll(all []engine.Request) (refused int, err error)
}

// Ctx is what a store command works with. It is reused after Run returns, so a command must not keep any of
// it.
type Ctx struct {
	Tx   *engine.Tx  // on the database DB, at the batch's time; nil in an outage
	Args [][]byte    // as sent, Args[0] is the name; the count suits the arity
	DB   uint8       // database the connection has selected
	W    resp.Writer // takes exactly one reply

	Caller *store.Caller // nil: the command does not need it

	// Brief asks a command that GivesUp to set GaveUp instead of taking long. Everything it has done is then
	// undone.
	Brief, GaveUp bool

	Debug      bool          // commands for tests are allowed
	ScriptTime time.Duration // how long a script may run; 0: five seconds
	Log        *slog.Logger  // for what scripts log; nil: that is dropped

	decider Decider         // decides on limits: Tx, except in an outage
	fail    policy.FailMode // the failure mode with which by answers, or FailDefault

	// modes has, in an outage, the failure mode of each limit of a check. One that is missing is fail.
	modes []policy.FailMode

	table        *Table // of all commands
	rules        Rules  // nil: there are none
	inner        *Ctx   // used by Call
	cmd          *Command
	argRejected  bool           // an argument was refused: see refused
	requestIndex int            // number of the request in its batch
	scratchSpace *policyScratch // what is remembered of policies; nil: nothing yet
	pin          *slotPin       // nil: there is no Raft log, so there are no slots

	conflicts *limitConflicts // nil: in an outage
	executor  *Executor       // nil: in an outage

	// The limit of a bucket that this batch has read last, and the words it came from.
	capacity, rate []byte
	bucket         limit.BucketLimit
}

// Name is the name of the current command, in lower case.
func (c *Ctx) Name() string { return c.cmd.Name }

// mayReadKey reports whether the caller may learn of a key.
func (c *Ctx) mayReadKey(key []byte) bool {
	return c.Caller == nil || c.Caller.Rights == nil || c.Caller.Rights.MayRead(key)
}

// WrongArity replies the error for a wrong number of arguments, if only the command itself can notice it.
func (c *Ctx) WrongArity() { c.W.Error(ErrArity(c.cmd)) }
