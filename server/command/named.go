package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// policyScratch is what a Ctx remembers of policies while it is used.
type policyScratch struct {
	arg    []byte         // the word that policy was found for; nil: none
	policy *engine.Policy // found last
	inline engine.Policy  // policy points here if it was spelled out in the command

	// Keys that were announced, from the request with the number first on.
	keys   [engine.MaxAhead][]byte
	first  int
	n      int
	keyBuf []byte // memory of these keys

	key []byte // the current key, if it was not announced

	policyCopy engine.Policy // with the address of FROM, or the limit of THROTTLE and its kin

	// Of the current LIMIT, LIMITALL or ENFORCE.
	check    check.Check
	rows     []check.Row
	requests []engine.Request
	inlines  []engine.Policy // those that were spelled out
	copies   []engine.Policy // with the address of UNLESSBLOCKED

	enforced []enforcedLimit // of ENFORCE
}

// scratch returns what the Ctx remembers of policies.
func (c *Ctx) scratch() *policyScratch {
	if c.scratchSpace == nil {
		c.scratchSpace = new(policyScratch)
	}
	return c.scratchSpace
}

// reset is called when policies change, and at the end of a batch.
func (n *policyScratch) reset() {
	n.arg, n.policy, n.n = nil, nil, 0
	clear(n.keys[:])
	clear(n.requests[:cap(n.requests)])
	clear(n.rows[:cap(n.rows)])
	n.check.Reset()
	if cap(n.keyBuf) > 64<<10 {
		n.keyBuf = nil
	}
}

// resolvePolicy finds a policy by its name, or reads one that is spelled out. It replies errors itself. A pipeline
// usually repeats the word, so the last one is compared first.
func (c *Ctx) resolvePolicy(arg, key []byte) (*engine.Policy, bool) {
	n := c.scratch()
	if n.arg != nil && string(n.arg) == string(arg) {
		return n.policy, true
	}
	if policy.IsRule(arg) { // its limit may depend on the key
		if c.Tx != nil && c.Tx.Level() < policy.RulesLevel {
			c.W.Error(ErrEngine(engine.ErrLevel))
			return nil, false
		}
		p := c.findPolicyOrRule(arg, key)
		if p == nil {
			c.W.Error(errNoRule(arg))
		}
		return p, p != nil
	}
	n.arg = arg // findTier may take it back
	p, errLine := c.findPolicy(arg, &n.inline)
	if p == nil {
		n.arg = nil
		c.recordUnknownPolicy(errLine)
		c.W.Error(errLine)
		return nil, false
	}
	if p == &n.inline {
		c.warnOfLongInlineWindow(p.Kind, p.Limit)
	}
	n.policy = p
	return p, true
}

// recordUnknownPolicy shows a check's error in the status of the node that decides, whichever node the caller uses.
func (c *Ctx) recordUnknownPolicy(errLine string) {
	if c.executor != nil && c.cmd.check != check.NoCommand {
		c.executor.UnknownPolicies.NoteError(errLine)
	}
}

// findPolicy finds a policy by its name, or reads one that is spelled out into inline. Otherwise it returns the
// error to reply.
func (c *Ctx) findPolicy(arg []byte, inline *engine.Policy) (p *engine.Policy, errLine string) {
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
	p = c.decider.Policy(arg)
	if p == nil {
		return nil, errUnknownPolicy(arg)
	}
	return p, ""
}

// findTier is findPolicy for a word that names a tier.
func (c *Ctx) findTier(name, tier []byte) (p *engine.Policy, errLine string) {
	p = c.decider.Policy(name)
	if p == nil {
		return nil, errUnknownPolicy(name)
	}
	return c.policyForTier(p, name, tier), ""
}

// policyForTier returns a policy under a tier. For an unknown one, that is the policy's own limit, and the check is reported.
func (c *Ctx) policyForTier(p *engine.Policy, name, tier []byte) *engine.Policy {
	p, known := p.InTier(tier)
	if known {
		return p
	}
	c.scratch().arg = nil // so that the next check with this word is counted too
	if e := c.executor; e != nil && e.UnknownTiers != nil && !c.Tx.Preparing() {
		early := c.Tx.Level() < policy.PlansLevel && !p.HasTiers() // a shard that is down lowers the level too
		e.UnknownTiers.Report(name, tier, early)
	}
	return p
}

// retiredPolicy is findPolicy for one that a revision has dropped, or nil.
func (c *Ctx) retiredPolicy(policyArg []byte) *engine.Policy {
	name, tier, hasTier := policy.CutTier(policyArg)
	p := c.Tx.RetiredPolicy(name)
	if p != nil && hasTier {
		return c.policyForTier(p, name, tier)
	}
	return p
}

func errUnknownPolicy(name []byte) string {
	return "ERR unknown policy " + policy.Quote(name) + ": create it with POLICY SET, or give a limit in its place, like token-bucket:20:100/m"
}

// requireNoTier replies an error if a word names a tier, for the commands that hold under all of them.
func (c *Ctx) requireNoTier(policyArg []byte) bool {
	name, _, hasTier := policy.CutTier(policyArg)
	if hasTier {
		c.W.Error("ERR " + policy.Quote(policyArg) + " names a tier, but a key has the same overrides and grants under all tiers: write " + policy.Quote(name))
	}
	return !hasTier
}

// maxKeyLenForPolicy is the longest key for a policy, bytes. It is kept out of isValidPolicyKey, so that the hot path inlines that.
//
//go:noinline
func maxKeyLenForPolicy(policyArg []byte) int {
	name, _, _ := policy.CutTier(policyArg)
	return engine.MaxKey - 1 - len(name)
}

// isValidPolicyKey reports whether a policy can count under key.
func isValidPolicyKey(name, key []byte) bool {
	return len(key) > 0 && (len(name)+len(key) < engine.MaxKey || len(key) <= maxKeyLenForPolicy(name))
}

// buildCounterKey returns the key that a policy uses for key. It replies errors itself. The result is valid until
// the next command.
func (c *Ctx) buildCounterKey(name, key []byte) ([]byte, bool) {
	if !isValidPolicyKey(name, key) {
		c.W.Error(ErrNamedKey(name, key))
		return nil, false
	}
	n := c.scratch()
	if i := c.requestIndex - n.first; i >= 0 && i < n.n {
		return n.keys[i], true
	}
	if bytes.IndexByte(name, '@') > 0 {
		name, _, _ = policy.CutTier(name)
	}
	n.key = appendCounterKey(n.key[:0], name, key)
	return n.key, true
}

// buildPrefetchKey returns the key of a LIMIT that is announced as request i, or nil if it has none.
func (c *Ctx) buildPrefetchKey(i int, args [][]byte) []byte {
	n := c.scratch()
	if n.n == 0 || n.first != c.requestIndex {
		// The transaction recognizes keys by their address. New bytes in this memory must not look like a key
		// that was announced earlier and not used.
		c.Tx.End()
		n.keyBuf, n.n, n.first = n.keyBuf[:0], 0, c.requestIndex
	}
	if !isValidPolicyKey(args[1], args[2]) {
		return nil
	}
	name, begin := args[1], len(n.keyBuf)
	if bytes.IndexByte(name, '@') > 0 {
		name, _, _ = policy.CutTier(name)
	}
	n.keyBuf = appendCounterKey(n.keyBuf, name, args[2])
	n.keys[i] = n.keyBuf[begin:len(n.keyBuf):len(n.keyBuf)]
	n.n = i + 1
	return n.keys[i]
}

// addCounterKey builds the stored key of a limit in room. Earlier keys stay where they are, even if that has to grow.
func (n *policyScratch) addCounterKey(name, key []byte) []byte {
	begin := len(n.keyBuf)
	n.keyBuf = engine.NamedKey(n.keyBuf, name, key)
	return n.keyBuf[begin:len(n.keyBuf):len(n.keyBuf)]
}

// appendCounterKey is engine.NamedKey for a name without a tier. The compiler inlines it, which saves 2 % of a LIMIT.
func appendCounterKey(dst, name, key []byte) []byte {
	return append(append(append(dst, name...), ':'), key...)
}
