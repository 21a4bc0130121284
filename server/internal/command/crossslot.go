package command

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// In a sharded cluster, all keys of a script or transaction must be in one hash slot. A script with keys in
// different slots of one shard could run today, but would break when a rebalance separates the slots. In a cluster
// without shards, violations are only recorded.

// Errors for scripts and transactions in a sharded cluster.
const (
	ErrCrossSlot  = "CROSSSLOT Keys in request don't hash to the same slot"
	errUndeclared = "CROSSSLOT a script may only use keys in the slot of those that it declares: pass them as KEYS, with one hash tag"
	ErrNotAtomic  = "ERR with shards, scripts and transactions cannot change policies or the overrides of networks, nor work on all keys: send the command by itself"
)

// CrossSlot records the last script, transaction or atomic command such as MSET that a sharded cluster would have
// rejected.
type CrossSlot struct {
	at      atomic.Int64 // unix seconds
	command atomic.Pointer[string]
}

// crossSlotRetention is how long a violation is reported. It is long enough to catch a script that runs once a day.
const crossSlotRetention = 25 * time.Hour

func (x *CrossSlot) recordCommand(c *Command, args [][]byte) {
	if now := time.Now().Unix(); now > x.at.Load() { // at most once a second, because building the text allocates
		text := c.FullName()
		if len(args) > 1 && c.FirstKey == 1 {
			text += " on " + policy.Quote(args[1])
		}
		x.command.Store(&text)
		x.at.Store(now)
	}
}

// Recent describes the last cross-slot command, or returns "" if there was none for about a day.
func (x *CrossSlot) Recent() string {
	ago := time.Since(time.Unix(x.at.Load(), 0))
	if ago > crossSlotRetention {
		return ""
	}
	return fmt.Sprintf("%v ago a script, transaction or command such as MSET used keys of several slots (%s)", ago.Round(time.Second), *x.command.Load())
}

// slotPin holds the hash slot to which the running script or transaction is restricted.
type slotPin struct {
	recorder *CrossSlot
	slot     int // negative if the command declares no key
	slots    []uint16
}

// pinToFirstKeySlot binds the command that is about to run to the slot of its first key.
func (c *Ctx) pinToFirstKeySlot(recorder *CrossSlot) {
	if c.pin == nil {
		c.pin = new(slotPin)
	}
	p := c.pin
	p.recorder, p.slot = recorder, -1
	p.slots, _ = c.table.Slots(c.cmd, c.Args, c.hasPolicy, p.slots[:0])
	if len(p.slots) > 0 {
		p.slot = int(p.slots[0])
	}
	if !OneSlot(p.slots) {
		recorder.recordCommand(c.cmd, c.Args)
	}
}

func (c *Ctx) hasPolicy(name []byte) bool { return c.Tx.Policy(name) != nil }

// crossSlotError returns the error for a nested call that reaches outside the pinned slot, or "". Without shards,
// it only records the violation.
func (c *Ctx) crossSlotError(cmd *Command, args [][]byte) (line string) {
	p := c.pin
	var place Place
	p.slots, place = c.table.Slots(cmd, args, c.hasPolicy, p.slots[:0])
	switch {
	case place > BySlot:
		line = ErrNotAtomic
	case place == BySlot && (int(p.slots[0]) != p.slot || !OneSlot(p.slots)):
		line = errUndeclared
	}
	if line != "" && c.Tx.Ownership() == nil {
		p.recorder.recordCommand(cmd, args)
		return ""
	}
	return line
}
