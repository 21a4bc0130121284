package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// named is what a Ctx remembers of policies while it is used.
type named struct {
	arg    []byte         // the word that policy was found for; nil: none
	policy *engine.Policy // found last
	inline engine.Policy  // policy points here if it was spelled out in the command

	// Keys that were announced, from the request with the number first on.
	keys  [engine.MaxAhead][]byte
	first int
	n     int
	room  []byte // memory of these keys

	key []byte // the current key, if it was not announced

	from engine.Policy // with the address of FROM, or the limit of THROTTLE and its kin

	// Of the current LIMIT, LIMITALL or ENFORCE.
	check   check.Check
	rows    []check.Row
	all     []engine.Request
	inlines []engine.Policy // those that were spelled out
	copies  []engine.Policy // with the address of UNLESSBLOCKED

	enforced []enforced // of ENFORCE
}

// names returns what the Ctx remembers of policies.
func (c *Ctx) names() *named {
	if c.named == nil {
		c.named = new(named)
	}
	return c.named
}

// forget is called when policies change, and at the end of a batch.
func (n *named) forget() {
	n.arg, n.policy, n.n = nil, nil, 0
	clear(n.keys[:])
	clear(n.all[:cap(n.all)])
	clear(n.rows[:cap(n.rows)])
	n.check.Reset()
	if cap(n.room) > 64<<10 {
		n.room = nil
	}
}

// policy finds a policy by its name, or reads one that is spelled out. It replies errors itself. A pipeline
// usually repeats the word, so the last one is compared first.
func (c *Ctx) policy(arg, key []byte) (*engine.Policy, bool) {
	n := c.names()
	if n.arg != nil && string(n.arg) == string(arg) {
		return n.policy, true
	}
	if policy.IsRule(arg) { // its limit may depend on the key
		if c.Tx != nil && c.Tx.Level() < policy.RulesLevel {
			c.W.Error(ErrEngine(engine.ErrLevel))
			return nil, false
		}
		p := c.storedPolicy(arg, key)
		if p == nil {
			c.W.Error(errNoRule(arg))
		}
		return p, p != nil
	}
	n.arg = arg // findTier may take it back
	p, wrong := c.findPolicy(arg, &n.inline)
	if p == nil {
		n.arg = nil
		c.noteUnknownPolicy(wrong)
		c.W.Error(wrong)
		return nil, false
	}
	if p == &n.inline {
		c.warnOfInlineWindow(p.Kind, p.Limit)
	}
	n.policy = p
	return p, true
}

// noteUnknownPolicy shows a check's error in the status of the node that decides, whichever node the caller uses.
func (c *Ctx) noteUnknownPolicy(wrong string) {
	if c.executor != nil && c.cmd.check != check.NoCommand {
		c.executor.UnknownPolicies.NoteError(wrong)
	}
}

// findPolicy finds a policy by its name, or reads one that is spelled out into inline. Otherwise it returns the
// error to reply.
func (c *Ctx) findPolicy(arg []byte, inline *engine.Policy) (p *engine.Policy, wrong string) {
	if name, tier, found := policy.CutTier(arg); found {
		return c.findTier(name, tier)
	}
	if policy.IsInline(arg) {
		var q policy.Policy
		if err := policy.ParseInline(arg, &q); err != nil {
			return nil, ErrPolicy(err)
		}
		*inline = engine.NewPolicy(q)
		return inline, ""
	}
	p = c.by.Policy(arg)
	if p == nil {
		return nil, errUnknownPolicy(arg)
	}
	return p, ""
}

// findTier is findPolicy for a word that names a tier.
func (c *Ctx) findTier(name, tier []byte) (p *engine.Policy, wrong string) {
	p = c.by.Policy(name)
	if p == nil {
		return nil, errUnknownPolicy(name)
	}
	return c.inTier(p, name, tier), ""
}

// inTier returns a policy under a tier. For an unknown one, that is the policy's own limit, and the check is reported.
func (c *Ctx) inTier(p *engine.Policy, name, tier []byte) *engine.Policy {
	p, known := p.InTier(tier)
	if known {
		return p
	}
	c.names().arg = nil // so that the next check with this word is counted too
	if e := c.executor; e != nil && e.UnknownTiers != nil && !c.Tx.Preparing() {
		early := c.Tx.Level() < policy.PlansLevel && !p.HasTiers() // a shard that is down lowers the level too
		e.UnknownTiers.Report(name, tier, early)
	}
	return p
}

// retiredPolicy is findPolicy for one that a revision has dropped, or nil.
func (c *Ctx) retiredPolicy(word []byte) *engine.Policy {
	name, tier, hasTier := policy.CutTier(word)
	p := c.Tx.RetiredPolicy(name)
	if p != nil && hasTier {
		return c.inTier(p, name, tier)
	}
	return p
}

func errUnknownPolicy(name []byte) string {
	return "ERR unknown policy " + policy.Quote(name) + ": create it with POLICY SET, or give a limit in its place, like token-bucket:20:100/m"
}

// wholePolicy replies an error if a word names a tier, for the commands that hold under all of them.
func (c *Ctx) wholePolicy(word []byte) bool {
	name, _, hasTier := policy.CutTier(word)
	if hasTier {
		c.W.Error("ERR " + policy.Quote(word) + " names a tier, but a key has the same overrides and grants under all tiers: write " + policy.Quote(name))
	}
	return !hasTier
}

// maxNamedKey is the longest key for a policy, bytes. It is kept out of validNamedKey, so that the hot path inlines that.
//
//go:noinline
func maxNamedKey(word []byte) int {
	name, _, _ := policy.CutTier(word)
	return engine.MaxKey - 1 - len(name)
}

// validNamedKey reports whether a policy can count under key.
func validNamedKey(name, key []byte) bool {
	return len(key) > 0 && (len(name)+len(key) < engine.MaxKey || len(key) <= maxNamedKey(name))
}

// namedKey returns the key that a policy uses for key. It replies errors itself. The result is valid until
// the next command.
func (c *Ctx) namedKey(name, key []byte) ([]byte, bool) {
	if !validNamedKey(name, key) {
		c.W.Error(ErrNamedKey(name, key))
		return nil, false
	}
	n := c.names()
	if i := c.at - n.first; i >= 0 && i < n.n {
		return n.keys[i], true
	}
	if bytes.IndexByte(name, '@') > 0 {
		name, _, _ = policy.CutTier(name)
	}
	n.key = appendCounterKey(n.key[:0], name, key)
	return n.key, true
}

// announceNamed returns the key of a LIMIT that is announced as request i, or nil if it has none.
func (c *Ctx) announceNamed(i int, args [][]byte) []byte {
	n := c.names()
	if n.n == 0 || n.first != c.at {
		// The transaction recognizes keys by their address. New bytes in this memory must not look like a key
		// that was announced earlier and not used.
		c.Tx.End()
		n.room, n.n, n.first = n.room[:0], 0, c.at
	}
	if !validNamedKey(args[1], args[2]) {
		return nil
	}
	name, begin := args[1], len(n.room)
	if bytes.IndexByte(name, '@') > 0 {
		name, _, _ = policy.CutTier(name)
	}
	n.room = appendCounterKey(n.room, name, args[2])
	n.keys[i] = n.room[begin:len(n.room):len(n.room)]
	n.n = i + 1
	return n.keys[i]
}

// appendNamedKey builds the stored key of a limit in room. Earlier keys stay where they are, even if that has to grow.
func (n *named) appendNamedKey(name, key []byte) []byte {
	begin := len(n.room)
	n.room = engine.NamedKey(n.room, name, key)
	return n.room[begin:len(n.room):len(n.room)]
}

// appendCounterKey is engine.NamedKey for a name without a tier. The compiler inlines it, which saves 2 % of a LIMIT.
func appendCounterKey(dst, name, key []byte) []byte {
	return append(append(append(dst, name...), ':'), key...)
}
