// Package check is the one representation of a check: a request under one or more limits, as LIMIT, LIMITALL, CHECK and
// ENFORCE spell it. The commands, the ACL, the router, the sidecar, resending and failure modes all work on it.
//
//	parse.go, options.go    the words of a command become a Check
//	encode.go               a Check becomes the words of a command
//	older.go                the words that older releases get
//	rows.go, reader.go      a reply is written from a Row for each limit, and read back
//	tiers.go                the words that name a policy under a tier, and the record of unknown tiers
//	failure.go              the rule for limits that were not decided
//	response.go             a decision becomes HTTP headers and JSON
//	misconfig.go            counters and warnings for misconfigured gateways
//
// A new option gets a field here, a case in the parser and a line in the encoder. Nodes of different releases exchange
// these words and rows, so both formats only ever grow.
package check

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

// Command is a command that spells a check.
type Command uint8

// The commands.
const (
	NoCommand Command = iota // any other, such as THROTTLE, which has no policy
	CmdLimit
	CmdLimitAll
	CmdCheck
	CmdEnforce
)

// CommandNamed returns the command of that name in the command table, or NoCommand.
func CommandNamed(name string) Command {
	switch name {
	case "limit":
		return CmdLimit
	case "limitall":
		return CmdLimitAll
	case "check":
		return CmdCheck
	case "enforce":
		return CmdEnforce
	}
	return NoCommand
}

// How many limits one command takes.
const (
	MaxLimits   = 64   // LIMITALL and CHECK
	MaxEnforced = 1024 // ENFORCE; a request may match all rules of a file
)

// Check is one request. Its texts share the memory of the words that it was parsed from.
type Check struct {
	Limits []Limit

	ID      []byte // of the request under each limit that has no ID of its own; nil: none
	TTL     Period // how long receipts live
	MaxWait Period // the longest delay that a leaky bucket may impose

	UnlessBlocked []byte // the caller's address, of which only blocks apply; nil: none
	WithModes     bool   // the reply to CHECK has the failure mode of each limit

	Mode   limit.Mode // only LIMIT has another than Consume
	Shadow bool       // the option SHADOW of LIMIT

	// Only ENFORCE has these.
	DefaultFail policy.FailMode // the sender's --fail
	Revision    uint64          // of the rules that a sidecar has matched; 0: not given

	// Err is the first mistake in the words, or nil. The parser goes on after it, so that Limits has the keys of an
	// invalid command too.
	Err *SyntaxError
	// Malformed says that the words do not divide into a valid number of limits, so Limits may lack some.
	Malformed bool
}

// Period is an option with a duration.
type Period struct {
	Word  []byte // as the caller wrote it; nil: the option is not given
	Nanos int64  // set by the parser, which also applies the default
}

// Limit is one limit of a check.
type Limit struct {
	Policy []byte // its name, perhaps with a tier as in api@pro, or an inline limit such as token-bucket:20:100/m
	Key    []byte
	Cost   int64
	ID     []byte // of the request, or of the lease under a concurrency policy; nil: that of the Check

	Address []byte // the caller's, for overrides of addresses and networks; may be empty

	// Only ENFORCE has these.
	Counter  []byte          // the stored key of a rule's inline limit, such as @login:ip=192.0.2.7; may be empty
	Fail     policy.FailMode // replaces the mode of the policy, unless it is FailDefault
	Handling Handling

	costArg []byte // as it was parsed, even if it is invalid
}

// Handling says how a limit relates to the others of its check.
type Handling uint8

// The handlings. All but Together are decided separately: they neither change the other decisions nor depend on them.
const (
	Together    Handling = iota // all or nothing with the other limits
	Alone                       // like LIMIT; the caller decides what a denial means
	Shadow                      // denies nothing, and counts what it would deny
	Force                       // takes the cost even if the limit has less, because it was already used
	Refund                      // gives the cost back
	ShadowForce                 // both Shadow and Force
)

var handlingNames = [...]string{
	Together: "together", Alone: "alone", Shadow: "shadow", Force: "force", Refund: "refund", ShadowForce: "shadow-force",
}

// InShadow reports whether the limit is decided as with the option SHADOW.
func (h Handling) InShadow() bool { return h == Shadow || h == ShadowForce }

// Forces reports whether the cost is charged even if the limit denies.
func (h Handling) Forces() bool { return h == Force || h == ShadowForce }

// OnlyObserves reports whether a denial of this limit alone leaves the request allowed.
func (h Handling) OnlyObserves() bool { return h == Alone || h.InShadow() }

// From returns the caller's address, or the zero value without a valid one.
func (l *Limit) From() netip.Prefix { return parseAddress(l.Address) }

// Blockable returns the address of UNLESSBLOCKED. It is the zero value without a valid one, and with FORCE, which passes
// all blocks.
func (c *Check) Blockable() netip.Prefix {
	if c.Mode == limit.Force {
		return netip.Prefix{}
	}
	return parseAddress(c.UnlessBlocked)
}

func parseAddress(arg []byte) netip.Prefix {
	if len(arg) == 0 {
		return netip.Prefix{}
	}
	address, _ := policy.ParseNetwork(arg)
	return address
}

// CountsUnderRule reports whether the limit is the inline limit of a rule, whose stored key is Counter.
func (l *Limit) CountsUnderRule() bool {
	return policy.IsRule(l.Counter) && policy.IsInline(PolicyName(l.Policy))
}

// AppendStoredKey appends the key of the limit's counter.
func (l *Limit) AppendStoredKey(dst []byte) []byte {
	if l.CountsUnderRule() {
		return append(dst, l.Counter...)
	}
	return engine.NamedKey(dst, l.Policy, l.Key)
}

// Slot returns the hash slot of the limit's counter.
func (l *Limit) Slot() uint16 {
	if l.CountsUnderRule() {
		return slot.Of(l.Counter)
	}
	return slot.OfNamed(l.Policy, l.Key)
}

// AddCost sums the costs of two limits with one counter.
func (l *Limit) AddCost(cost int64) { l.SetCost(l.Cost + cost) }

// SetCost replaces the cost of a limit, which may have been parsed.
func (l *Limit) SetCost(cost int64) { l.Cost, l.costArg = cost, nil }

// IDOf returns the ID that one of the check's limits is decided with, or nil.
func (c *Check) IDOf(l *Limit) []byte {
	if l.ID != nil {
		return l.ID
	}
	return c.ID
}

// HasID reports whether any limit has an ID.
func (c *Check) HasID() bool {
	for i := range c.Limits {
		if c.IDOf(&c.Limits[i]) != nil {
			return true
		}
	}
	return false
}

// IdempotentFor returns for how many nanoseconds a parsed check can be sent again without counting twice. That is 0
// unless every limit leaves a receipt.
func (c *Check) IdempotentFor() int64 {
	if c.Err != nil {
		return 0
	}
	for i := range c.Limits {
		if c.IDOf(&c.Limits[i]) == nil {
			return 0
		}
	}
	return c.TTL.Nanos
}

// SpansSlots reports whether the limits may be on several shards.
func (c *Check) SpansSlots() bool {
	return slices.ContainsFunc(c.Limits, func(l Limit) bool { return l.Slot() != c.Limits[0].Slot() })
}

// Subset returns the check with only the limits at these indexes.
func (c *Check) Subset(indexes []int) *Check {
	part := *c
	part.Limits = make([]Limit, len(indexes))
	for n, i := range indexes {
		part.Limits[n] = c.Limits[i]
	}
	if c.HasID() && !part.HasID() { // the TTL is for the other limits, and would be an error here
		part.TTL = Period{}
	}
	return &part
}

// Reset empties the check for reuse, and lets go of the memory of its words.
func (c *Check) Reset() {
	clear(c.Limits)
	*c = Check{Limits: c.Limits[:0]}
}

var checkPool = sync.Pool{New: func() any { return new(Check) }}

// Parse is Check.Parse for callers that keep no memory of their own. Call Free when the check is done with.
func Parse(cmd Command, args [][]byte) *Check {
	c := checkPool.Get().(*Check)
	c.Parse(cmd, args)
	return c
}

// Free returns the memory of a check from Parse.
func (c *Check) Free() {
	c.Reset()
	checkPool.Put(c)
}
