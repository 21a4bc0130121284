package command

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/resp"
)

// Call runs a nested store command on the current transaction, and returns w.B with the reply appended. EXEC and
// scripts use it. args must match the command's arity.
func (c *Ctx) Call(cmd *Command, args [][]byte, db uint8, w resp.Writer) []byte {
	if c.pin != nil {
		if line := c.crossSlotError(cmd, args); line != "" {
			w.Error(line)
			return w.B
		}
	}
	if c.inner == nil {
		c.inner = new(Ctx)
	}
	i := c.inner
	scratch, inner := i.scratchSpace, i.inner
	*i = Ctx{} // clear, then assign the fields: a literal with values would be built on the stack and copied
	i.Tx, i.decider, i.Debug, i.ScriptTime, i.Log, i.table, i.rules = c.Tx, c.decider, c.Debug, c.ScriptTime, c.Log, c.table, c.rules
	i.conflicts, i.executor = c.conflicts, c.executor
	i.cmd, i.Args, i.DB, i.W, i.scratchSpace, i.inner, i.Caller = cmd, args, db, w, scratch, inner, c.Caller
	i.pin, i.outer = c.pin, c
	if i.scratchSpace != nil {
		i.scratchSpace.reset()
	}
	c.Tx.Select(db)
	cmd.Run(i)
	c.Tx.Select(c.DB)
	return i.W.B
}

// The session handles transactions by queuing the commands between MULTI and EXEC. Only two steps reach the store:
// WATCH returns a hash of each key's value, and EXEC compares the hashes and runs the queue as one command.

var transactionCommands = []Command{
	{
		Name: "multi", Group: "transactions", Since: "0.2.0", Arity: 1, Flags: Fast,
		Summary: "Begins a transaction: commands are queued until EXEC", Conn: func(c *ConnCtx) { c.W.OK() },
		Traits: Traits{Sidecar: true},
	},
	{
		Name: "discard", Group: "transactions", Since: "0.2.0", Arity: 1, Flags: Fast,
		Summary: "Ends a transaction and runs none of its commands", Conn: func(c *ConnCtx) { c.W.OK() },
		Traits: Traits{Sidecar: true},
	},
	{
		Name: "unwatch", Group: "transactions", Since: "0.2.0", Arity: 1, Flags: Fast,
		Summary: "Forgets the keys of WATCH", Conn: func(c *ConnCtx) { c.W.OK() },
		Traits: Traits{Sidecar: true},
	},
	{
		Name: "watch", Group: "transactions", Since: "0.2.0", Arity: -2, Flags: ReadOnly | Fast, FirstKey: 1, LastKey: -1, Step: 1,
		Syntax: "key [key ...]", Summary: "Makes the next EXEC run nothing if one of these keys has changed by then", Run: runWatch,
		Traits: Traits{Access: AccessMetadata, Categories: "-@read -@write"},
	},
	{
		Name: "exec", Group: "transactions", Since: "0.2.0", Arity: 1, Flags: Write | Atomic | Slow,
		Summary: "Runs the queued commands as one: at one time, with nobody in between", Run: runExec, GivesUp: true,
		// EXEC itself needs no key permissions, because the ACL checks each queued command.
		Traits: Traits{Scope: NoKeys, Route: ByQueue, Categories: "-@read -@write", Sidecar: true},
	},
}

// runWatch replies with a hash of each key's value, so that EXEC can detect changes.
func runWatch(c *Ctx) {
	if !c.Keys(c.Args[1:]) {
		return
	}
	c.W.Array(len(c.Args) - 1)
	var digits [watchHashDigits]byte
	for _, key := range c.Args[1:] {
		c.W.Bulk(appendWatchHash(digits[:0], c.Tx, key))
	}
}

// watchHashDigits is the maximum length of a WATCH hash, in hex digits.
const watchHashDigits = 16

func appendWatchHash(dst []byte, tx *engine.Tx, key []byte) []byte {
	return strconv.AppendUint(dst, tx.Mark(key), 16)
}

// Transaction builds the arguments of EXEC. A session first adds the watched keys, then the queued commands.
// After a Reset it can be used again.
type Transaction struct {
	args    [][]byte
	headers []byte // backing storage for the header argument that precedes each entry in args
}

var execName = []byte("EXEC")

// Reset empties the transaction and keeps its buffers.
func (t *Transaction) Reset() {
	clear(t.args)
	t.args, t.headers = t.args[:0], t.headers[:0]
}

// appendHeaderArg appends t.headers[from:] to the arguments.
func (t *Transaction) appendHeaderArg(from int) {
	t.args = append(t.args, t.headers[from:len(t.headers):len(t.headers)])
}

// ensureExecName adds "EXEC" as the first argument if there are no arguments yet.
func (t *Transaction) ensureExecName() {
	if len(t.args) == 0 {
		t.args = append(t.args, execName)
	}
}

// Watched adds a watched key. mark is the hash that WATCH returned for the key.
func (t *Transaction) Watched(db uint8, key, mark []byte) {
	t.ensureExecName()
	t.headers = append(t.headers, 'w', db)
	t.appendHeaderArg(len(t.headers) - 2)
	t.args = append(t.args, key, mark)
}

// Reply adds the reply of a command that the session has run itself.
func (t *Transaction) Reply(reply []byte) {
	t.ensureExecName()
	t.headers = append(t.headers, 'r')
	t.appendHeaderArg(len(t.headers) - 1)
	t.args = append(t.args, reply)
}

// Queued adds a command for the store.
func (t *Transaction) Queued(db, proto uint8, args [][]byte, cmd int32) {
	t.ensureExecName()
	from := len(t.headers)
	t.headers = append(t.headers, 'c', db, proto)
	t.headers = binary.AppendUvarint(t.headers, uint64(len(args)))
	t.headers = binary.AppendUvarint(t.headers, uint64(cmd))
	t.appendHeaderArg(from)
	t.args = append(t.args, args...)
}

// Args returns the arguments of the EXEC command, starting with its name.
func (t *Transaction) Args() [][]byte {
	t.ensureExecName()
	return t.args
}

// findQueuedCommand looks up a command that Transaction.Queued has encoded. It tries the table index in the header
// first, and falls back to the name, because another build of the program may number commands differently.
func (t *Table) findQueuedCommand(head []byte, args [][]byte) (*Command, string) {
	_, n := binary.Uvarint(head[3:])
	i, _ := binary.Uvarint(head[3+n:])
	if i < uint64(len(t.All)) {
		if c := t.All[i]; c.parent == nil && c.Sub == nil && c.Takes(len(args)) && EqualFold(args[0], c.Name) {
			return c, ""
		}
	}
	return t.Find(args)
}

// EachQueued calls f for each valid command in exec, the arguments built by a Transaction.
func (t *Table) EachQueued(exec [][]byte, f func(cmd *Command, args [][]byte)) {
	for at := 1; at < len(exec); {
		switch head := exec[at]; head[0] {
		case 'w':
			at += 3
		case 'r':
			at += 2
		default:
			n, _ := binary.Uvarint(head[3:])
			args := exec[at+1:][:n]
			if cmd, _ := t.findQueuedCommand(head, args); cmd != nil {
				f(cmd, args)
			}
			at += 1 + len(args)
		}
	}
}

// runExec runs a Transaction. Clients send EXEC without arguments; the arguments here were built by the session.
func runExec(c *Ctx) {
	rest := c.Args[1:]
	take := func(n int) [][]byte {
		if n < 0 || n > len(rest) {
			panic("command: malformed EXEC arguments, not built by a Transaction")
		}
		taken := rest[:n]
		rest = rest[n:]
		return taken
	}
	var digits [watchHashDigits]byte
	for len(rest) > 0 && rest[0][0] == 'w' {
		w := take(3)
		c.Tx.Select(w[0][1])
		if !bytes.Equal(appendWatchHash(digits[:0], c.Tx, w[1]), w[2]) {
			c.Tx.Select(c.DB)
			c.W.NullArray()
			return
		}
	}
	argCount := func(head []byte) int {
		if head[0] == 'r' {
			return 1
		}
		n, _ := binary.Uvarint(head[3:])
		return int(n)
	}
	n := 0
	for left := rest; len(left) > 0; n++ {
		left = left[1+argCount(left[0]):]
	}
	c.W.Array(n)
	for len(rest) > 0 {
		head := take(1)[0]
		args := take(argCount(head))
		if head[0] == 'r' {
			c.W.B = append(c.W.B, args[0]...)
		} else if cmd, line := c.table.findQueuedCommand(head, args); cmd == nil || cmd.Run == nil {
			c.W.Error(line)
		} else {
			c.W.B = c.Call(cmd, args, head[1], resp.Writer{B: c.W.B, Proto: head[2], Max: c.W.Max})
		}
		if c.W.Max > 0 && len(c.W.B) > c.W.Max {
			c.W.B = c.W.B[:c.W.Max+1] // the reply is already too large to send, so stop growing it
		}
	}
}
