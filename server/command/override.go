package command

import (
	"bytes"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// overrideCommands manage overrides for single keys of a policy.
var overrideCommands = []Command{
	{
		Name: "override", Group: "policies", Since: "0.2.0", Arity: -2,
		Syntax:  "<SET | GET | DEL | LIST | FIND | SCAN> [argument ...]",
		Summary: "Manages overrides for single keys of a policy",
		Sub: []Command{
			{
				Name: "set", Arity: -5, Flags: Write | DenyOOM,
				Syntax:  "policy key <limit | OPEN | BLOCK | DAY day> [FOR period] [NOTE text] [TZ zone] [DAY day] [IF override]",
				Summary: "Gives a key, an address or a network another limit, exempts it or blocks it. It also sets the billing day of a key",
				Run:     overrideSet,
			},
			{
				Name: "get", Arity: 4, Flags: ReadOnly,
				Syntax:  "policy key",
				Summary: "Shows the override for a key",
				Run:     overrideGet,
			},
			{
				Name: "del", Arity: -4, Flags: Write,
				Syntax:  "policy key [KEEPDAY]",
				Summary: "Deletes the override for a key, or with KEEPDAY all of it but the billing day",
				Run:     overrideDel,
			},
			{
				Name: "list", Arity: -3, Flags: ReadOnly | Slow,
				Syntax:  "policy [MATCH pattern]",
				Summary: "Shows the overrides of a policy",
				Run:     overrideList,
			},
			{
				Name: "find", Arity: -3, Flags: ReadOnly | Slow,
				Syntax:  "pattern [COUNT count]",
				Summary: "Shows the overrides of all policies for keys such as api:alice that match",
				Run:     overrideFind,
			},
			{
				Name: "scan", Since: "0.4.0", Arity: -3, Flags: ReadOnly | Slow,
				Syntax:  "cursor [MATCH pattern] [COUNT count]",
				Summary: "Shows the overrides of all policies in steps, as SCAN does keys; use it if there are many",
				Reply:   "cursor overrides",
				Run:     overrideScan,
			},
		},
	},
}

// overridden is what a subcommand of OVERRIDE is about.
type overridden struct {
	name    []byte
	policy  *engine.Policy
	key     []byte       // as it was typed, after the name
	network netip.Prefix // valid if the key is an address or a network
}

// overridden reads the policy or rule that a subcommand names, and the key if there is one. It replies errors
// itself.
func (c *Ctx) overridden() (t overridden, ok bool) {
	t.name = c.Args[2]
	if policy.IsInline(t.name) {
		c.W.Error("ERR a limit that is written out has no overrides: make a policy of it with POLICY SET, or name its rule as RULES LIST does")
		return t, false
	}
	var key []byte
	if c.cmd.Name != "list" {
		key = c.Args[3]
	}
	if rule := append([]byte{'@'}, t.name...); c.Tx.Policy(t.name) == nil && c.storedPolicy(rule, key) != nil && c.mayAbbreviate(rule, key) {
		t.name = rule
	}
	t.policy, ok = c.policy(t.name, key)
	if !ok || c.cmd.Name == "list" {
		return t, ok
	}
	t.network = policy.SharedNetwork(key)
	t.key, ok = c.namedKey(t.name, key)
	return t, ok
}

// mayAbbreviate reports whether the caller may name a rule without its @. The session has checked the name as typed.
func (c *Ctx) mayAbbreviate(rule, key []byte) bool {
	if c.Caller == nil || c.Caller.Rights == nil || c.cmd.Name == "list" {
		return true
	}
	stored := engine.NamedKey(nil, rule, key)
	return (c.cmd.Name == "get" && c.sees(stored)) || c.Caller.Rights.MayWrite(stored)
}

// stored returns the key under which OVERRIDE SET stores the override. Before format level 4 that was always t.key.
func (t *overridden) stored() []byte {
	if !t.network.IsValid() {
		return t.key
	}
	return policy.AppendNetwork(engine.NamedKey(nil, t.name, nil), t.network)
}

// setOverride stores an override, and before that the record of its rule.
func (c *Ctx) setOverride(t *overridden, o engine.Override) error {
	p := c.Tx.Policy(t.name)
	if p == nil && policy.IsRule(t.name) {
		record := t.policy.Policy
		record.Name = string(t.name)
		if err := c.Tx.SetPolicy(record); err != nil {
			return err
		}
		p = c.Tx.Policy(t.name)
	}
	if p == nil || !policy.IsRule(t.name) {
		p = t.policy
	}
	if !t.network.IsValid() {
		return c.Tx.SetOverride(p, t.key, o)
	}
	err := c.Tx.SetNetworkOverride(p, t.network, o)
	if err == nil && !bytes.Equal(t.key, t.stored()) {
		c.Tx.DeleteOverride(p, t.key)
	}
	return err
}

func overrideSet(c *Ctx) {
	t, ok := c.overridden()
	if !ok {
		return
	}
	if _, ok := c.ruleLimit(t.name, c.Args[3]); !ok && policy.IsRule(t.name) {
		c.W.Error(errNoRule(t.name))
		return
	}
	p, words := t.policy, c.Args[4:]
	var expected []byte
	n := len(words)
	guarded := n > 2 && EqualFold(words[n-2], "IF")
	if guarded {
		words, expected = words[:n-2], words[n-1]
	}
	o, length, err := policy.ParseOverride(&p.Policy, words)
	if err != nil {
		c.W.Error(ErrPolicy(err))
		return
	}
	if o.Day != 0 && t.network.IsValid() {
		c.W.Error("ERR " + policy.Quote(c.Args[3]) + " is an address or a network, which has no billing day: give DAY to a customer's key or to the policy")
		return
	}
	if (o.Day != 0 || o.Zone != nil) && !c.Tx.Preparing() { // else the old override is on another shard
		old, _ := c.Tx.Override(p, t.stored())
		if err := o.CheckZone(old, &p.Policy); err != nil {
			c.W.Error(ErrPolicy(err))
			return
		}
	}
	o.Until = engine.Forever
	if length > 0 {
		o.Until = c.Tx.Now() + length
	}
	if guarded && !c.Tx.Preparing() && !c.overrideIs(&t, o, expected) {
		return
	}
	if err := c.setOverride(&t, o); err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.names().forget()
	c.warnLimit(&policy.Policy{Name: p.Name, Kind: p.Kind, Limit: o.Limit}, words[:min(len(words), 2)]) // not the note
	c.warnOfShorterPeriod(p, &o)
	c.W.OK()
}

// overrideIs reports whether the key's own override has the expected words, which are empty for none. It replies errors
// itself. The key's stripe then stays locked for storing next, because the policy is first prepared for that.
func (c *Ctx) overrideIs(t *overridden, next engine.Override, expected []byte) bool {
	c.Tx.Prepare(true)
	err := c.setOverride(t, next)
	c.Tx.Prepare(false)
	if err != nil {
		c.W.Error(ErrEngine(err))
		return false
	}
	c.names().forget()
	var ok bool
	t.policy, ok = c.policy(t.name, c.Args[3])
	if !ok {
		return false
	}
	is := ""
	if old, ok := c.Tx.Override(t.policy, t.stored()); ok {
		is = strings.Join(old.Words(&t.policy.Policy), " ")
	}
	if !EqualFold(expected, is) {
		c.W.Error("CONFLICT the key's override is " + policy.Quote([]byte(is)) + " and not " + policy.Quote(expected) + ", so nothing was changed")
		return false
	}
	return true
}

// warnOfShorterPeriod logs an override under which a key's count ends before its policy's window does.
func (c *Ctx) warnOfShorterPeriod(p *engine.Policy, o *engine.Override) {
	window := p.Kind > limit.KindLeak && p.Kind != limit.KindLeases
	if log := c.Log; log != nil && window && o.Rule == policy.OtherLimit && o.Limit.C < p.Limit.C && !c.Tx.Preparing() {
		name := string(c.Args[2])
		c.Tx.After(func() {
			log.Warn("an override has a shorter period than its policy, so the key's usage is forgotten when that period ends: use the policy's period to keep it", "policy", name)
		})
	}
}

func overrideGet(c *Ctx) {
	t, ok := c.overridden()
	if !ok {
		return
	}
	p := t.policy
	o, ok := c.Tx.Override(p, t.key)
	if !ok {
		o, ok = c.Tx.Override(p, t.stored())
	}
	if !ok {
		c.W.Null()
		return
	}
	c.W.Value(append(resp.Map{"key", string(c.Args[3])}, c.describeOverride(p, &o)...))
}

func overrideDel(c *Ctx) {
	keepDay := len(c.Args) == 5 && EqualFold(c.Args[4], "KEEPDAY")
	if len(c.Args) > 4 && !keepDay {
		c.W.Error(ErrArity(c.cmd))
		return
	}
	t, ok := c.overridden()
	switch {
	case !ok:
	case keepDay && !t.network.IsValid(): // networks have no day
		c.found(c.Tx.EndOverride(t.policy, t.key))
	default:
		typed := c.Tx.DeleteOverride(t.policy, t.key)
		c.found(c.Tx.DeleteOverride(t.policy, t.stored()) || typed, nil)
	}
}

func overrideList(c *Ctx) {
	var pattern []byte
	switch {
	case len(c.Args) == 3:
	case len(c.Args) != 5 || !EqualFold(c.Args[3], "MATCH"):
		c.W.Error(ErrArity(c.cmd))
		return
	default:
		pattern = c.Args[4]
	}
	if t, ok := c.overridden(); ok {
		c.showOverrides(engine.NamedKey(nil, t.name, nil), pattern, math.MaxInt64)
	}
}

func overrideFind(c *Ctx) {
	most := int64(math.MaxInt64)
	switch {
	case len(c.Args) == 3:
	case len(c.Args) != 5 || !EqualFold(c.Args[3], "COUNT"):
		c.W.Error(ErrArity(c.cmd))
		return
	default:
		most = c.number("count", c.Args[4], 1, limit.MaxUnits)
		if c.refused() {
			return
		}
	}
	c.showOverrides(nil, c.Args[2], most)
}

// showOverrides replies at most so many overrides, of the policy that prefix begins with, or of all. A pattern is
// compared with what follows the prefix.
func (c *Ctx) showOverrides(prefix, pattern []byte, most int64) {
	if len(pattern) > MaxPattern {
		c.W.Error(ErrPattern(pattern))
		return
	}
	wanted := func(key []byte) bool {
		rest, ok := bytes.CutPrefix(key, prefix)
		return ok && (pattern == nil || Match(pattern, rest)) && c.sees(key)
	}
	c.writeOverrides(c.Tx.OverridesFunc(wanted), prefix, most)
}

// maxOverrideScan is the most overrides that one OVERRIDE SCAN reads: in a cluster, decisions wait for it.
const maxOverrideScan = 2000

func overrideScan(c *Ctx) {
	cursor, ok := ParseNumber(c.Args[2], math.MaxUint64)
	if !ok {
		c.W.Error(ErrCursor)
		return
	}
	count := int64(100)
	var pattern []byte
	for opts := c.Args[3:]; len(opts) > 0; opts = opts[2:] {
		switch {
		case len(opts) > 1 && EqualFold(opts[0], "MATCH"):
			pattern = opts[1]
			if len(pattern) > MaxPattern {
				c.W.Error(ErrPattern(pattern))
				return
			}
		case len(opts) > 1 && EqualFold(opts[0], "COUNT"):
			count = c.number("count", opts[1], 1, limit.MaxUnits)
			if c.refused() {
				return
			}
		default:
			c.W.Error(ErrSyntax)
			return
		}
	}
	var keys [][]byte
	cursor = c.Tx.ScanOverrides(cursor, int(min(count, maxOverrideScan)), func(key []byte) { keys = append(keys, bytes.Clone(key)) })
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return (pattern != nil && !Match(pattern, key)) || !c.sees(key) })
	c.W.Array(2)
	c.W.BulkString(strconv.FormatUint(cursor, 10))
	c.writeOverrides(keys, nil, math.MaxInt64)
}

// writeOverrides replies the overrides of at most so many of the keys, which are shown without their prefix.
func (c *Ctx) writeOverrides(keys [][]byte, prefix []byte, most int64) {
	n, found := int64(0), resp.Writer{Proto: c.W.Proto, Max: c.W.Max}
	for _, key := range keys {
		p := c.policyOfKey(key)
		if p == nil {
			continue // it was deleted, and its overrides soon will be
		}
		o, ok := c.Tx.Override(p, key)
		if !ok {
			continue
		}
		one := resp.Map{"key", string(key[len(prefix):])}
		if prefix == nil {
			one = append(one, "algorithm", p.Algorithm())
		}
		found.Value(append(one, c.describeOverride(p, &o)...))
		n++
		if n == most {
			break
		}
	}
	c.W.Array(int(n))
	c.W.B = append(c.W.B, found.B...)
}

// describeOverride describes an override in the words of OVERRIDE SET, with the time that is left. override_day and
// override_tz are there if it has a billing day and a time zone for that.
func (c *Ctx) describeOverride(p *engine.Policy, o *engine.Override) resp.Map {
	left := int64(-1)
	if o.Until < engine.Forever {
		left = (o.Until - c.Tx.Now() + 999_999) / 1_000_000
	}
	all := resp.Map{"override", strings.Join(o.Words(&p.Policy), " "), "override_ms", left, "note", o.Note}
	if o.Day != 0 {
		all = append(all, "override_day", int(o.Day))
		if o.Zone != nil {
			all = append(all, "override_tz", o.Zone.String())
		}
	}
	return all
}

// inspectOverride describes the override that applies to the key of INSPECT, or returns nil. override_key is
// there if it is that of an address or a network. day is there if the key counts from another day than the 1st.
func (c *Ctx) inspectOverride() (all resp.Map) {
	p := c.policyOfKey(c.Args[1])
	if p == nil {
		return nil
	}
	o, under := c.Tx.Applying(p, c.Args[1])
	if under != nil {
		all = c.describeOverride(p, &o)
		if !bytes.Equal(under, c.Args[1]) {
			all = append(all, "override_key", string(under))
		}
	}
	if p.Kind == limit.KindCalendar && c.Tx.Kind(c.Args[1]) == limit.KindCalendar {
		if day := c.Tx.Holding(p, c.Args[1]).BillingDay(); day > 1 {
			all = append(all, "day", day)
		}
	}
	return all
}
