package command

import (
	"bytes"
	"math"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// overrideCommands manage exceptions for single keys of a policy.
var overrideCommands = []Command{
	{
		Name: "override", Group: "policies", Since: "0.1.0", Arity: -2,
		Syntax:  "<SET | GET | DEL | LIST | FIND> [argument ...]",
		Summary: "Manages exceptions for single keys of a policy",
		Sub: []Command{
			{
				Name: "set", Arity: -5, Flags: Write | DenyOOM,
				Syntax:  "policy key <limit | OPEN | BLOCK> [FOR period] [NOTE text] [TZ zone]",
				Summary: "Gives a key another limit, or always allows or blocks it",
				Run:     overrideSet,
			},
			{
				Name: "get", Arity: 4, Flags: ReadOnly,
				Syntax:  "policy key",
				Summary: "Shows the exception for a key",
				Run:     overrideGet,
			},
			{
				Name: "del", Arity: 4, Flags: Write,
				Syntax:  "policy key",
				Summary: "Ends the exception for a key",
				Run:     overrideDel,
			},
			{
				Name: "list", Arity: -3, Flags: ReadOnly | Slow,
				Syntax:  "policy [MATCH pattern]",
				Summary: "Shows the exceptions of a policy",
				Run:     overrideList,
			},
			{
				Name: "find", Arity: -3, Flags: ReadOnly | Slow,
				Syntax:  "pattern [COUNT count]",
				Summary: "Shows the exceptions of all policies for keys such as api:alice that match",
				Run:     overrideFind,
			},
		},
	},
}

// overridden reads the policy that a subcommand names, and the key if there is one. It replies errors itself.
func (c *Ctx) overridden() (p *engine.Policy, key []byte, ok bool) {
	name := c.Args[2]
	if policy.IsInline(name) {
		c.W.Error("ERR a limit that is written out has no overrides: make a policy of it with POLICY SET")
		return nil, nil, false
	}
	if p, ok = c.policy(name); ok && len(c.Args) > 3 && c.cmd.Name != "list" {
		key, ok = c.namedKey(name, c.Args[3])
	}
	return p, key, ok
}

func overrideSet(c *Ctx) {
	p, key, ok := c.overridden()
	if !ok {
		return
	}
	o, length, err := policy.ParseOverride(&p.Policy, c.Args[4:])
	if err != nil {
		c.W.Error(ErrPolicy(err))
		return
	}
	if o.Until = engine.Forever; length > 0 {
		o.Until = c.Tx.Now() + length
	}
	if err := c.Tx.SetOverride(p, key, o); err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.names().forget()
	c.warnRate(p.Name, c.Args[4:min(len(c.Args), 6)]) // not the note
	c.W.OK()
}

func overrideGet(c *Ctx) {
	p, key, ok := c.overridden()
	if !ok {
		return
	}
	o, ok := c.Tx.Override(p, key)
	if !ok {
		c.W.Null()
		return
	}
	c.W.Value(append(resp.Map{"key", string(c.Args[3])}, c.describeOverride(p, &o)...))
}

func overrideDel(c *Ctx) {
	if p, key, ok := c.overridden(); ok {
		c.found(c.Tx.DeleteOverride(p, key), nil)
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
	if p, _, ok := c.overridden(); ok {
		c.showOverrides(engine.NamedKey(nil, []byte(p.Name), nil), pattern, math.MaxInt64)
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
		if most = c.number("count", c.Args[4], 1, limit.MaxUnits); c.refused() {
			return
		}
	}
	c.showOverrides(nil, c.Args[2], most)
}

// showOverrides replies at most so many exceptions, of the policy that prefix begins with, or of all. A pattern is
// compared with what follows the prefix.
func (c *Ctx) showOverrides(prefix, pattern []byte, most int64) {
	if len(pattern) > MaxPattern {
		c.W.Error(ErrPattern(pattern))
		return
	}
	n, found := int64(0), resp.Writer{Proto: c.W.Proto, Max: c.W.Max}
	for _, key := range c.Tx.Overrides(prefix) {
		if pattern != nil {
			if matches, _ := globMatch(pattern, key[len(prefix):]); !matches {
				continue
			}
		}
		name, _, _ := bytes.Cut(key, []byte(":"))
		p := c.Tx.Policy(name)
		if p == nil {
			continue // it was deleted, and its exceptions soon will be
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
		if n++; n == most {
			break
		}
	}
	c.W.Array(int(n))
	c.W.B = append(c.W.B, found.B...)
}

// describeOverride describes an override in the words of OVERRIDE SET, with the time that is left.
func (c *Ctx) describeOverride(p *engine.Policy, o *engine.Override) resp.Map {
	left := int64(-1)
	if o.Until < engine.Forever {
		left = (o.Until - c.Tx.Now() + 999_999) / 1_000_000
	}
	return resp.Map{"override", strings.Join(o.Words(&p.Policy), " "), "override_ms", left, "note", o.Note}
}
