// Package command has the table of commands, and the commands on keys. A row of the table has the name of a
// command, its number of arguments, where its keys are, and the function that runs it. Argument validation, the
// replies to COMMAND and docs/reference/commands.md are all derived from the table. The details and examples of
// that page are in reference.md.in, beside this file.
//
// There are two kinds of commands. A store command is a function on an engine.Tx. A store runs it through the
// Executor, on any goroutine. This package has the store commands for limits and keys. A connection command works
// on the state of one connection, and the session of the connection runs it between two batches. Most connection
// commands are in package introspect, because they describe the server, which this package does not know.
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
	"github.com/stint-dev/stint/server/resp"
)

// Command is one row of the command table. Exactly one of Run, Conn and Sub is set, except that a container (a
// command with subcommands) may set both Sub and Conn. If the container's arity allows a call without a subcommand,
// Conn handles that call. Otherwise Conn handles unknown subcommands.
type Command struct {
	Name    string // lower case; for a subcommand only its own part, "setname"
	Group   string // its family in the documentation, such as "limits"
	Syntax  string // the arguments after the name as in the documentation: key capacity [cost] [PEEK | FORCE]
	Summary string // one sentence without a full stop
	Since   string // first stint release that has the command; a subcommand inherits its container's if empty

	// Reply names the elements of the command's array reply, and Rows names the elements of each nested array. They
	// are empty if the reply is self-explanatory.
	Reply, Rows string

	// Arity is the number of arguments, including the command and subcommand names. A positive value is exact, and
	// a negative value means at least -Arity.
	Arity int
	Flags Flags

	// The keys are at FirstKey, FirstKey+Step … LastKey, counted from the name. A negative LastKey counts
	// from the end (-1 is the last argument). If the command has no keys, FirstKey and Step are 0.
	FirstKey, LastKey, Step int

	// Keys extracts the keys of a command whose key positions depend on other arguments, and returns nil if those
	// arguments are invalid. args includes the name and matches the arity. If Keys is nil, FirstKey, LastKey and
	// Step are exact.
	Keys func(args [][]byte) [][]byte

	// Traits says which permissions the command needs on which keys, on which shards it runs, whether it is
	// audited, and whether a sidecar serves it. A command defined in another module leaves Traits zero. It is then
	// routed by its key positions, and needs the ACL permission %RW on its keys.
	Traits Traits

	// Secret reports whether args[i], for i > 0, may be a password that SLOWLOG must redact. It must not expose a
	// password even if an earlier argument is mistyped. It is nil if the command takes no secrets.
	Secret func(args [][]byte, i int) bool

	// Policies returns the policies that the command checks. args includes the command name. Failure modes apply
	// only to commands that set this function.
	Policies func(args [][]byte) [][]byte

	// GivesUp means that an event loop may try to run the command even though it can be slow. The attempt is
	// abandoned if it would block: see Ctx.Brief.
	GivesUp bool

	Run  func(*Ctx)     // a store command
	Conn func(*ConnCtx) // a connection command
	Sub  []Command      // subcommands, selected by the second argument

	full   string   // full name, such as "client|setname"; equal to Name for a top-level command
	index  int32    // position in Table.All
	parent *Command // the container of a subcommand
	check  check.Command
}

// FullName returns the name used in errors and COMMAND replies, such as client|setname.
func (c *Command) FullName() string { return c.full }

// Usage returns the command's name and syntax, for help and error messages.
func (c *Command) Usage() string {
	return strings.TrimSpace(strings.ToUpper(strings.ReplaceAll(c.full, "|", " ")) + " " + c.Syntax)
}

// Index returns the command's position in the table, for store.Request.Cmd. Indexes differ between builds of the
// program, so another process must not rely on one.
func (c *Command) Index() int32 { return c.index }

// decisionReply names the five integers in the reply to every decision.
const decisionReply = "allowed limit remaining wait_ms reset_ms"

// isRedisCommand reports whether Redis has the command too.
func (c *Command) isRedisCommand() bool {
	return c.Group != "limits" && c.Group != "policies" && !strings.HasPrefix(c.full, "raft") && !strings.HasPrefix(c.full, "shards")
}

// deriveKeyRun returns which calls of c can be part of a key run. An Atomic command needs a batch of its own.
func (c *Command) deriveKeyRun() KeyRun {
	switch {
	case !c.Store() || !c.isRedisCommand() || c.Flags&Atomic != 0 || c.FirstKey != 1:
		return 0
	case c.LastKey == 1:
		return EveryCall
	}
	return WithOneKey
}

// Store reports whether the command runs on the store and not on the connection.
func (c *Command) Store() bool { return c.Run != nil }

// Immediate reports whether the command always completes quickly and has a small reply.
func (c *Command) Immediate() bool { return c.Flags&(Fast|Slow) == Fast }

// isFastSingleKey reports whether c is a fast store command with exactly one key. The key is the first argument, or
// the second if the first is a policy.
func (c *Command) isFastSingleKey() bool {
	return c.FirstKey > 0 && c.FirstKey == c.LastKey && c.Run != nil && c.Immediate()
}

// Takes reports whether the command accepts n arguments, counting its name.
func (c *Command) Takes(n int) bool {
	if c.Arity >= 0 {
		return n == c.Arity
	}
	return n >= -c.Arity
}

// Flags say what a command does, for the session and for COMMAND.
type Flags uint16

// The flags.
const (
	Write    Flags = 1 << iota // may change the keyspace
	ReadOnly                   // reads the keyspace
	DenyOOM                    // may need memory, and so may fail with OOM at the memory limit
	Admin                      // inspects or manages the server as a whole
	Fast                       // constant time, or nearly, and a small reply
	NoAuth                     // may run before authentication
	Slow                       // may take long or have a large reply: runs alone or with its key run, and not on an event loop unless GivesUp is set
	Atomic                     // changes several keys atomically: see store.Batch.Atomic
)

// FlagWords lists the flag names that COMMAND returns, with their meanings, in bit order.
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

// Names returns the names of the flags that are set.
func (f Flags) Names() []string {
	var out []string
	for i, w := range FlagWords {
		if f&(1<<i) != 0 {
			out = append(out, w.Word)
		}
	}
	return out
}

// Decider makes rate limit decisions. It is normally an engine.Tx; in an outage it is a fallback that applies the
// failure modes.
type Decider interface {
	Policy(name []byte) *engine.Policy
	Throttle(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error)
	Leak(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error)
	Window(kind limit.Kind, key []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error)
	Acquire(key []byte, l limit.LeaseLimit, cost int64, m limit.Mode, id []byte) (limit.Result, error)
	Limit(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (engine.Decision, error)
	LimitAll(all []engine.Request) (refused int, err error)
}

// Ctx is the execution context of a store command. It is reused after Run returns, so a command must not retain the
// Ctx or its fields.
type Ctx struct {
	Tx   *engine.Tx  // has DB selected, and uses the batch's timestamp; nil in an outage, and when a sidecar decides from loans
	Args [][]byte    // Args[0] is the command name; the arity is already checked
	DB   uint8       // database the connection has selected
	W    resp.Writer // the command must write exactly one reply

	Caller *store.Caller // the client's identity and permissions; nil if the command does not need them

	// Brief requests non-blocking mode from a command that has GivesUp set. Instead of running for long, the
	// command sets GaveUp (would block), and its changes are rolled back.
	Brief, GaveUp bool

	Debug      bool          // test-only commands (DEBUG) are allowed
	ScriptTime time.Duration // time limit for a script; 0: five seconds
	Log        *slog.Logger  // receives warnings and the log output of scripts; nil discards them

	decider Decider         // usually Tx; the fallback in an outage; a loanSpender when a sidecar decides from loans
	fail    policy.FailMode // the failure mode in an outage, and FailDefault otherwise

	// modes holds the failure mode of each limit of a check during an outage. Limits without an entry use the fail
	// field.
	modes []policy.FailMode

	table        *Table
	rules        Rules // nil if there are no rules
	inner        *Ctx  // context of a nested command: see Call
	outer        *Ctx  // context of the command that called this one, or nil
	cmd          *Command
	argRejected  bool            // set by rejectArg, cleared by takeArgRejected
	requests     []store.Request // the batch; nil in a nested command
	requestIndex int             // index of the current request in its batch
	scratchSpace *policyScratch  // allocated on first use: see scratch
	pin          *slotPin        // hash slot of the current script or transaction; nil without Raft, where hash slots do not apply

	conflicts *limitConflicts // nil in an outage
	executor  *Executor       // nil in an outage

	// The bucket limit parsed last in this batch, cached with the arguments that it was parsed from.
	capacity, rate []byte
	bucket         limit.BucketLimit
}

// Name is the name of the current command, in lower case.
func (c *Ctx) Name() string { return c.cmd.Name }

// MarkAudited records that the current request has made an audited change: see store.Request.Audited.
func (c *Ctx) MarkAudited() {
	c.Tx.RequireSync()
	for c.outer != nil {
		c = c.outer
	}
	c.requests[c.requestIndex].Audited = true
}

// mayReadKey reports whether the caller's ACL allows reading key.
func (c *Ctx) mayReadKey(key []byte) bool {
	return c.Caller == nil || c.Caller.Rights == nil || c.Caller.Rights.MayRead(key)
}

// WrongArity writes the error for a wrong number of arguments. Commands use it for cases that Command.Arity cannot
// express.
func (c *Ctx) WrongArity() { c.W.Error(ErrArity(c.cmd)) }
