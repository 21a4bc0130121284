package command

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// GRANT leaves Command.Policies nil, which disables failure modes. A failure mode must not acknowledge a paid
// top-up that was never stored.
var grantCommands = []Command{{
	Name: "grant", Group: "policies", Since: "0.5.0", Arity: -4,
	Flags: Write | DenyOOM, FirstKey: 2, LastKey: 2, Step: 1,
	Syntax:  "policy key units ID id [KEEP]",
	Summary: "Adds units to the calendar quota of a key for its current period, or with KEEP until they are spent; an ID counts once in 32 days",
	Traits: Traits{
		Access: AccessWrite, Scope: PolicyKey, Route: ByPolicyKey,
		Categories: Dangerous, Audit: Audited, Sidecar: true,
	},
	Run: runGrant,
}}

func runGrant(c *Ctx) {
	name := c.Args[1]
	if !c.requireNoTier(name) {
		return
	}
	p := c.Tx.Policy(name)
	switch {
	case policy.IsInline(name), policy.IsRule(name):
		c.W.Error("ERR only a policy has grants, and " + policy.Quote(name) + " is an inline limit or a rule: create a policy with POLICY SET")
		return
	case p == nil:
		c.W.Error("ERR unknown policy " + policy.Quote(name) + ": POLICY LIST shows their names")
		return
	case p.Kind != limit.KindCalendar:
		c.W.Error("ERR policy " + policy.Quote(name) + " is a " + p.Algorithm() + ", and only a calendar-window has grants: raise the key's limit with OVERRIDE SET")
		return
	case !isValidPolicyKey(name, c.Args[2]):
		c.W.Error(ErrNamedKey(name, c.Args[2]))
		return
	case isWideNetwork(c.Args[2]):
		c.W.Error("ERR " + policy.Quote(c.Args[2]) + " is a network, whose addresses count separately: grant the units to one key")
		return
	}
	units, id, keep, ok := c.parseGrantArgs()
	if !ok {
		return
	}
	add := engine.Grants.Add
	if keep {
		add = engine.Grants.AddKept
	}
	added, err := add(engine.GrantsOf(c.Tx, p), engine.NamedKey(nil, name, c.Args[2]), id, units)
	c.scratch().reset() // the first grant sets a flag on the policy, so the cached policy is stale
	c.writeBoolOrError(added, err)
}

// isWideNetwork reports whether key is a network whose addresses have separate counters. It returns false for a
// single address and for an IPv6 /64 network, because each of these has one counter.
func isWideNetwork(key []byte) bool {
	n := policy.SharedNetwork(key)
	return n.IsValid() && !n.IsSingleIP() && (n.Addr().Is4() || n.Bits() != 64)
}

// parseGrantArgs parses the arguments of GRANT that follow the key. On failure it writes the error reply.
func (c *Ctx) parseGrantArgs() (units int64, id []byte, keep, ok bool) {
	amount, negative := bytes.CutPrefix(c.Args[3], []byte("-"))
	if !negative {
		amount = bytes.TrimPrefix(amount, []byte("+"))
	}
	units, ok = limit.ParseUnits(amount)
	if negative {
		units = -units
	}
	rest := c.Args[4:]
	keep = len(rest) == 3 && EqualFold(rest[2], "KEEP")
	if keep {
		rest = rest[:2]
	}
	switch {
	case !ok || units == 0:
		c.W.Error(ErrInvalid("units", c.Args[3], describeIntRange(1, limit.MaxUnits)+", or such a number with a minus sign to take grants back"))
	case len(rest) != 2 || !EqualFold(rest[0], "ID"):
		c.W.Error("ERR GRANT must end with ID <id> [KEEP]: use a unique id, such as the order number, so that a retry is not counted twice")
	case len(rest[1]) == 0 || len(rest[1]) > engine.MaxGrantID:
		c.W.Error(ErrInvalid("id", rest[1], "1 to "+strconv.Itoa(engine.MaxGrantID)+" bytes"))
	default:
		return units, rest[1], keep, true
	}
	return 0, nil, false, false
}
