package command

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// This file is the hot path from a command's arguments to its reply, in execution order. The session finds the
// command and checks its arity (Find). The store runs the batch (Execute). The command parses its arguments, calls
// the engine and appends the reply (runThrottle). In the steady state, this path allocates only for errors. The
// protocol is parsed earlier, in packages resp and transport.

// Finder looks up commands in a table and caches the last result, because clients usually repeat a command. Each
// connection has its own Finder.
type Finder struct {
	*Table

	name [maxCachedName]byte // the cached name, exactly as the client sent it
	len  uint8               // length of name; 0 if nothing is cached
	last *Command            // the cached command; never one with subcommands
}

// maxCachedName is the length of the longest command name that a Finder caches.
const maxCachedName = 15

// Find is like Table.Find, but tries the cached command first.
func (f *Finder) Find(args [][]byte) (*Command, string) {
	if len(args) > 0 && f.len > 0 && string(args[0]) == string(f.name[:f.len]) && f.last.Takes(len(args)) {
		return f.last, ""
	}
	c, line := f.Table.Find(args)
	if c != nil && c.parent == nil && c.Sub == nil && len(args[0]) <= maxCachedName {
		f.len = uint8(copy(f.name[:], args[0]))
		f.last = c
	}
	return c, line
}

// Find returns the command that args invokes. args may be empty. If the command is unknown or the number of
// arguments is wrong, Find returns nil and the error line. It allocates only for errors.
func (t *Table) Find(args [][]byte) (*Command, string) {
	c := t.Called(args)
	switch {
	case c == nil && len(args) > 1 && t.Called(args[:1]) != nil:
		return nil, ErrUnknownSub(t.Called(args[:1]).Name, args[1])
	case c == nil:
		return nil, ErrUnknown(args)
	case !c.Takes(len(args)), c.Sub != nil && c.Conn == nil:
		return nil, ErrArity(c) + policySetArityHint(c, args)
	}
	return c, ""
}

// Executor runs store commands for a store.Store. It is safe for concurrent use.
type Executor struct {
	Table *Table // required

	// Failed, if not nil, is called for each command that replies with an error. It gets the command's table index
	// and the reply, and runs on the goroutine that executes the batch.
	Failed func(cmd int32, reply []byte)

	// ScriptTime is how long a script may run; 0: five seconds.
	ScriptTime time.Duration

	// MaxOutput is the longest reply that can be sent, in bytes; 0: any length. A longer reply is abandoned
	// unfinished, so that MGET of one large string a million times does not use up all memory.
	MaxOutput int

	// Log, if not nil, receives warnings and the log output of scripts.
	Log *slog.Logger

	// Rules, if not nil, lets commands refer to a rule's inline limit by name, such as @login.
	Rules Rules

	// CrossSlot, if not nil, restricts scripts and transactions to one hash slot. Without shards, it only records
	// violations.
	CrossSlot *CrossSlot

	// UnknownTiers, if not nil, records checks that name a tier which their policy lacks.
	UnknownTiers *check.UnknownTiers
	// UnknownPolicies, if not nil, records checks that name a policy which does not exist.
	UnknownPolicies *check.UnknownPolicies

	// UpdateKeys runs f on the keys of this node's shard, and commits its changes. It is required if commands run in
	// read-only transactions, because an export first settles the due reports.
	UpdateKeys func(f func(*engine.Tx)) error

	// Debug allows DEBUG STAMP.
	Debug bool

	// pool reuses Ctx values, which saves an allocation for each batch. A Ctx escapes to the heap because it is
	// passed to a function value.
	pool sync.Pool

	conflicts         limitConflicts
	nextInlineWarning atomic.Int64 // when warnOfLongInlineWindow may log again, Unix ns
}

var _ store.Executor = (*Executor)(nil)

// Execute runs the requests on tx in order, appends their replies to out, and returns how many it ran. It stops
// early once the replies reach store.ReplyBytes, or when a command sets GaveUp. Each request's Cmd must be the
// Index of the command that the table found for its Args. If Cmd is not the index of a store command, the reply is
// an error.
func (e *Executor) Execute(tx *engine.Tx, requests []store.Request, out []byte) (reply []byte, ran int) {
	c, _ := e.pool.Get().(*Ctx)
	if c == nil {
		c = new(Ctx)
	}
	c.Tx, c.decider, c.W.B, c.Debug, c.ScriptTime, c.Log, c.table = tx, tx, out, e.Debug, e.ScriptTime, e.Log, e.Table
	c.rules, c.conflicts, c.executor, c.requests = e.Rules, &e.conflicts, e, requests
	commands := e.Table.All
	prefetchedEnd := 0 // requests before this index were already considered for prefetching
	enough := len(out) + store.ReplyBytes
	if e.MaxOutput > 0 {
		c.W.Max = enough + e.MaxOutput
	}
	for ; ran < len(requests) && len(c.W.B) < enough; ran++ {
		c.requestIndex = ran
		if ran >= prefetchedEnd && ran+1 < len(requests) {
			// A prefetch releases the lock of the previous key, so it waits for the end of a key run.
			inKeyRun := ran > 0 && ran < prefetchedEnd+MaxKeyRun-1 && continuesKeyRun(commands, &requests[ran-1], &requests[ran])
			if !inKeyRun {
				prefetchedEnd = ran + c.prefetchKeys(commands, requests[ran:])
			}
		}
		r, before := &requests[ran], len(c.W.B)
		c.Args, c.DB, c.W.Proto, c.Brief, c.Caller = r.Args, r.DB, r.Proto, r.Brief, r.Caller
		if uint(r.Cmd) < uint(len(commands)) && commands[r.Cmd].Run != nil {
			tx.Select(r.DB)
			c.cmd = commands[r.Cmd]
			if e.CrossSlot != nil && c.cmd.Flags&Atomic != 0 {
				c.pinToFirstKeySlot(e.CrossSlot)
			}
			c.cmd.Run(c)
		} else {
			c.W.Error(ErrInternal)
		}
		if c.GaveUp {
			c.W.B = c.W.B[:before]
			break
		}
		// An error reply starts with '-', so successful commands pay only for comparing one byte.
		if len(c.W.B) > before && c.W.B[before] == '-' && e.Failed != nil {
			e.Failed(r.Cmd, c.W.B[before:])
		}
	}
	out = c.W.B
	// Drop references to the batch, so that the pool does not keep it alive.
	*c = Ctx{scratchSpace: c.scratchSpace, inner: c.inner, pin: c.pin}
	if c.scratchSpace != nil {
		c.scratchSpace.reset()
	}
	e.pool.Put(c)
	return out, ran
}

// continuesKeyRun reports whether next belongs to the key run of the request before it.
func continuesKeyRun(commands []*Command, previous, next *store.Request) bool {
	if uint(previous.Cmd) >= uint(len(commands)) || uint(next.Cmd) >= uint(len(commands)) {
		return false
	}
	return InOneKeyRun(commands[previous.Cmd].Traits.KeyRun, previous.Args, commands[next.Cmd].Traits.KeyRun, next.Args)
}

// Answer handles a request that the store could not decide. It runs the request against by, the fallback Decider,
// and appends the reply to out. LIMIT and LIMITALL report the failure mode as the reason. The command must have
// Policies set.
//
// If the Decider has a Rules method, commands use those rules. If it has a FailureModes method, each limit of a
// check has its own mode, which is passed to the Decider in the policy's Fail field.
func (t *Table) Answer(r *store.Request, by Decider, mode policy.FailMode, out []byte) []byte {
	c := &Ctx{decider: by, fail: mode, cmd: t.All[r.Cmd], Args: r.Args, DB: r.DB, W: resp.Writer{B: out, Proto: r.Proto}}
	if by, ok := by.(interface{ Rules() Rules }); ok {
		c.rules = by.Rules()
	}
	if by, ok := by.(interface{ FailureModes() []policy.FailMode }); ok {
		c.modes = by.FailureModes()
	}
	c.cmd.Run(c)
	return c.W.B
}

// prefetchKeys prefetches the keys of the leading requests that each have one key and use the same database. It
// returns how many requests it has covered, at least one. Call it again for the requests after those.
func (c *Ctx) prefetchKeys(commands []*Command, requests []store.Request) int {
	var keys [engine.MaxAhead][]byte
	n := 0
	for ; n < len(requests) && n < len(keys) && requests[n].DB == requests[0].DB; n++ {
		r := &requests[n]
		if uint(r.Cmd) >= uint(len(commands)) || !commands[r.Cmd].isFastSingleKey() || len(r.Args) < 2 {
			break
		}
		keys[n] = r.Args[1]
		if commands[r.Cmd].FirstKey == 2 {
			keys[n] = c.buildPrefetchKey(n, r.Args)
			if keys[n] == nil {
				break
			}
		}
	}
	if n < 2 {
		return 1
	}
	c.Tx.Select(requests[0].DB)
	return c.Tx.Ahead(keys[:n])
}

func runThrottle(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	l, ok := c.parseBucketLimit(c.Args[2], c.Args[3])
	if !ok {
		return
	}
	cost, mode := int64(1), limit.Consume
	if len(c.Args) == 5 {
		cost, ok = input.Units(c.Args[4]) // fast path: a single extra argument is usually the cost, so skip option parsing
	}
	if !ok || len(c.Args) > 5 {
		var o check.Options
		if !c.parseOptions(&o, c.Args[4:], check.OptModes|check.OptReceipt) || c.runIfIDOrMaxWait(limit.KindBucket, l.Params(), &o) {
			return
		}
		cost, mode = o.Cost, o.Mode()
	}
	if c.fail != policy.FailDefault {
		c.writeDecision(c.decider.Throttle(c.Args[1], l, cost, mode))
		return
	}
	r, err := c.Tx.Throttle(c.Args[1], l, cost, mode) // c.decider is c.Tx here, but the direct call is inlined
	if err == engine.ErrWrongType {
		if err = c.convertRedisCellKey(l, mode); err == nil {
			r, err = c.Tx.Throttle(c.Args[1], l, cost, mode)
		}
	}
	if r.WaitMs < 0 && len(c.Args) == 5 {
		// Log a cost above the capacity as a likely mistake. Clients written for throttlecrab send THROTTLE key 10
		// 100 60, where 60 is meant as the period but is read as the cost.
		c.Tx.TooCostly(c.Args[1], cost, l.Capacity)
	}
	c.writeDecision(r, err)
}

// Key reports whether arg is a valid key. If not, it writes the error reply.
func (c *Ctx) Key(arg []byte) bool {
	if len(arg) == 0 || len(arg) > engine.MaxKey {
		c.W.Error(ErrInvalid("key", arg, "1 to 4096 bytes"))
		return false
	}
	return true
}

// parseBucketLimit parses a capacity and a rate. On failure it writes the error reply. The last result is cached,
// because a pipeline usually repeats the same limit.
func (c *Ctx) parseBucketLimit(capacity, rate []byte) (l limit.BucketLimit, ok bool) {
	if c.bucket.Capacity > 0 && string(capacity) == string(c.capacity) && string(rate) == string(c.rate) {
		return c.bucket, true
	}
	l.Capacity, ok = input.Units(capacity)
	if !ok || l.Capacity == 0 {
		c.W.Error(ErrInvalid("capacity", capacity, describeIntRange(1, limit.MaxUnits)))
		return l, false
	}
	l.Rate, ok = limit.ParseRate(rate)
	if !ok {
		c.W.Error(ErrInvalid("rate", rate, policy.WantRate(rate)))
		return l, false
	}
	if l.Check() != nil {
		c.W.Error(ErrFill(capacity, rate))
		return l, false
	}
	c.capacity, c.rate, c.bucket = capacity, rate, l
	return l, true
}

// writeDecision writes the five integers of a decision, or an error reply if err is not nil.
func (c *Ctx) writeDecision(r limit.Result, err error) {
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.W.Ints5(r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs)
}
