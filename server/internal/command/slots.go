package command

import (
	"encoding/binary"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/server/internal/check"
)

// This file determines which shard runs a command. The router and the executing shard both use this code, so they
// cannot disagree.

// Place says which shards run a command.
type Place uint8

// The values of Place.
const (
	AnyShard   Place = iota // the command reads data that every shard has, or its arguments are invalid
	BySlot                  // the shards that own the command's keys
	InCatalog               // the first shard: the command changes data that every shard has, or needs the latest version
	EveryShard              // all shards: the command covers all keys
)

// Slots appends the hash slots of the stored keys that a store command uses, and returns where the command runs.
// args must match the command's arity. A transaction is InCatalog or EveryShard if any of its commands is. state
// reports which policies exist.
func (t *Table) Slots(c *Command, args [][]byte, state Policies, dst []uint16) ([]uint16, Place) {
	had := len(dst)
	switch c.Traits.Route {
	case ToAnyShard:
		return dst, AnyShard
	case ToCatalog:
		return dst, InCatalog
	case BySince:
		if AsksSince(c, args) {
			if _, first, _ := parseSinceOptions(args); first {
				return dst, InCatalog
			}
		}
	case ToEveryShard:
		return dst, EveryShard
	case ByQueue:
		return t.transactionSlots(args[1:], state, dst)
	case ByPolicyKey:
		dst = append(dst, slot.OfNamed(args[1], args[2]))
	case ByPolicyName:
		dst = append(dst, slot.Of(args[2]))
	case ByLimits:
		dst = appendLimitSlots(dst, c.check, args)
	case ByBorrow:
		n := slot.OfNamed(args[1], args[2])
		for i := 5; i+1 < len(args); i += 2 {
			if EqualFold(args[i], "COUNTER") {
				n = slot.Of(args[i+1])
			}
		}
		dst = append(dst, n)
	case ByOverride:
		if network := policy.SharedNetwork(args[3]).IsValid(); network && c.Flags&Write != 0 {
			return dst, InCatalog
		} else if !network {
			dst = append(dst, slot.OfNamed(overrideTargetName(args[2], state), args[3]))
		}
	case BySettle:
		if len(args) > 1+settleEntryArgs && !new(settlement).parseArgs(&Ctx{cmd: c, Args: args}) {
			break // do not split an invalid SETTLE, or some shards would still settle their parts
		}
		fallthrough
	default:
		keys, step := c.keyArgs(args)
		for i := 0; i < len(keys); i += step {
			dst = append(dst, slot.Of(keys[i]))
		}
	}
	if len(dst) == had {
		return dst, AnyShard
	}
	return dst, BySlot
}

// Policies reports whether there is a policy of that name.
type Policies func(name []byte) bool

// overrideTargetName returns the name under which OVERRIDE stores its keys. If no policy has the given name, it is
// taken as a rule name without the leading @.
func overrideTargetName(name []byte, exists Policies) []byte {
	if policy.IsRule(name) || exists(name) {
		return name
	}
	return append([]byte{'@'}, name...)
}

// keyArgs returns a slice in which the command's keys are at indexes 0, step, 2*step and so on.
func (c *Command) keyArgs(args [][]byte) (keys [][]byte, step int) {
	switch {
	case c.Keys != nil:
		return c.Keys(args), 1
	case c.LastKey < 0:
		return args[c.FirstKey : len(args)+c.LastKey+1], c.Step
	case c.FirstKey > 0:
		return args[c.FirstKey : c.LastKey+1], c.Step
	}
	return nil, 1
}

// transactionSlots is Slots for the arguments built by a Transaction.
func (t *Table) transactionSlots(rest [][]byte, state Policies, dst []uint16) ([]uint16, Place) {
	place := AnyShard
	for len(rest) > 0 {
		switch head := rest[0]; head[0] {
		case 'w':
			dst, place, rest = append(dst, slot.Of(rest[1])), max(place, BySlot), rest[3:]
		case 'r':
			rest = rest[2:]
		default:
			n, _ := binary.Uvarint(head[3:])
			args := rest[1 : 1+n]
			if c, _ := t.findQueuedCommand(head, args); c != nil && c.Store() {
				var p Place
				dst, p = t.Slots(c, args, state, dst)
				place = max(place, p)
			}
			rest = rest[1+n:]
		}
	}
	return dst, place
}

// OneSlot reports whether all slots are the same.
func OneSlot(slots []uint16) bool {
	return !slices.ContainsFunc(slots, func(n uint16) bool { return n != slots[0] })
}

// appendLimitSlots appends the hash slot of each limit of a check. It appends nothing if args cannot be split into
// a valid number of limits.
func appendLimitSlots(dst []uint16, cmd check.Command, args [][]byte) []uint16 {
	c := check.Parse(cmd, args)
	defer c.Free()
	for i := 0; i < len(c.Limits) && !c.Malformed; i++ {
		dst = append(dst, c.Limits[i].Slot())
	}
	return dst
}

// RejectedLimit returns the index of the first limit that LIMITALL would reject as invalid, given the policies in
// state, or −1.
func RejectedLimit(c *Command, args [][]byte, state *engine.Keyspace) int {
	tx := state.Begin(0)
	defer tx.End() // see blockedAddressKey
	ctx := &Ctx{cmd: c, Args: args, decider: tx}
	return ctx.buildRequests(&groupedCheck{Check: ctx.parseCheck()}, new([MaxLimits]uint8))
}
