package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// policyScratch holds a Ctx's policy cache and the reusable buffers for commands on policies.
type policyScratch struct {
	arg    []byte         // the argument that the cached policy was resolved from; nil if nothing is cached
	policy *engine.Policy // the most recently resolved policy
	inline engine.Policy  // backing storage for the policy field if the command gave an inline limit

	// Prefetched counter keys. For i < n, keys[i] belongs to request first+i of the batch.
	keys   [engine.MaxAhead][]byte
	first  int
	n      int
	keyBuf []byte // backing storage for counter keys

	key []byte // the current counter key, if it was not prefetched

	policyCopy engine.Policy // a policy with the FROM address set, or the inline limit of a command such as THROTTLE

	group checkGroup

	// State of the current LIMIT, LIMITALL or ENFORCE.
	check    check.Check
	rows     []check.Row
	requests []engine.Request
	inlines  []engine.Policy // policies given inline
	copies   []engine.Policy // copies of policies with the UNLESSBLOCKED address set

	enforced []enforcedLimit // the limits of the current ENFORCE

	parser check.InlineParser
}

// scratch returns the Ctx's policyScratch, allocating it on first use.
func (c *Ctx) scratch() *policyScratch {
	if c.scratchSpace == nil {
		c.scratchSpace = new(policyScratch)
	}
	return c.scratchSpace
}

// reset clears the cached policy and keys. It is called when policies change, and at the end of a batch.
func (n *policyScratch) reset() {
	n.arg, n.policy, n.n = nil, nil, 0
	clear(n.keys[:])
	clear(n.requests[:cap(n.requests)])
	clear(n.rows[:cap(n.rows)])
	n.check.Reset()
	if len(n.group.checks) > 0 {
		n.group.reset()
	}
	if cap(n.keyBuf) > maxKeptKeyBytes {
		n.keyBuf = nil
	}
}

// maxKeptKeyBytes is the largest buffer of keys that the next batch reuses.
const maxKeptKeyBytes = 64 << 10

// resolvePolicy looks up a policy by name, or parses an inline policy. On failure it writes the error reply. The
// last result is cached, because a pipeline usually repeats the same policy.
func (c *Ctx) resolvePolicy(arg, key []byte) (*engine.Policy, bool) {
	n := c.scratch()
	if n.arg != nil && string(n.arg) == string(arg) {
		return n.policy, true
	}
	if policy.IsRule(arg) { // not cached, because a rule's limit may depend on the key
		p := c.findPolicyOrRule(arg, key)
		if p == nil {
			c.W.Error(errNoRule(arg))
		}
		return p, p != nil
	}
	n.arg = arg // policyForTier clears this for an unknown tier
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

// recordUnknownPolicy records a check's unknown-policy error. The error then shows in the status of the deciding
// node, even if the client is connected to another node.
func (c *Ctx) recordUnknownPolicy(errLine string) {
	if c.executor != nil && c.cmd.check != check.NoCommand {
		c.executor.UnknownPolicies.NoteError(errLine)
	}
}

// findPolicy looks up a policy by name, or parses an inline policy into *inline. On failure it returns nil and the
// error line.
func (c *Ctx) findPolicy(arg []byte, inline *engine.Policy) (p *engine.Policy, errLine string) {
	if name, tier, found := policy.CutTier(arg); found {
		return c.findTier(name, tier)
	}
	if policy.IsInline(arg) {
		parsed, err := c.scratch().parser.Parse(arg)
		if err != nil {
			return nil, ErrPolicy(err)
		}
		*inline = *parsed
		return inline, ""
	}
	p = c.decider.Policy(arg)
	if p == nil {
		return nil, errUnknownPolicy(arg)
	}
	return p, ""
}

// findTier is findPolicy for an argument of the form name@tier.
func (c *Ctx) findTier(name, tier []byte) (p *engine.Policy, errLine string) {
	p = c.decider.Policy(name)
	if p == nil {
		return nil, errUnknownPolicy(name)
	}
	return c.policyForTier(p, name, tier), ""
}

// policyForTier returns p with the limit of the given tier. An unknown tier gets the policy's base limit, and is
// reported to UnknownTiers.
func (c *Ctx) policyForTier(p *engine.Policy, name, tier []byte) *engine.Policy {
	p, known := p.InTier(tier)
	if known {
		return p
	}
	c.scratch().arg = nil // do not cache, so that the next check with this tier is counted too
	if e := c.executor; e != nil && e.UnknownTiers != nil && !c.Tx.Preparing() {
		e.UnknownTiers.Report(name, tier)
	}
	return p
}

// retiredPolicy looks up a policy that a revision has removed. It returns nil if there is none.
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

// requireNoTier writes an error reply and returns false if policyArg names a tier. It is for commands that apply to
// all tiers of a policy.
func (c *Ctx) requireNoTier(policyArg []byte) bool {
	name, _, hasTier := policy.CutTier(policyArg)
	if hasTier {
		c.W.Error("ERR " + policy.Quote(policyArg) + " names a tier, but a key has the same overrides and grants under all tiers: write " + policy.Quote(name))
	}
	return !hasTier
}

// maxKeyLenForPolicy returns the maximum key length under a policy, in bytes. It is kept out of isValidPolicyKey,
// so that the latter can be inlined on the hot path.
//
//go:noinline
func maxKeyLenForPolicy(policyArg []byte) int {
	name, _, _ := policy.CutTier(policyArg)
	return engine.MaxKey - 1 - len(name)
}

// isValidPolicyKey reports whether key is non-empty and short enough to be stored with the policy's name as a
// prefix.
func isValidPolicyKey(name, key []byte) bool {
	return len(key) > 0 && (len(name)+len(key) < engine.MaxKey || len(key) <= maxKeyLenForPolicy(name))
}

// buildCounterKey returns the stored key, "name:key". On failure it writes the error reply. The result is valid
// until the next command.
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

// buildPrefetchKey builds and saves the counter key of the i-th request being prefetched, such as a LIMIT. It
// returns nil if the key is invalid.
func (c *Ctx) buildPrefetchKey(i int, args [][]byte) []byte {
	n := c.scratch()
	if n.n == 0 || n.first != c.requestIndex {
		// The transaction recognizes prefetched keys by their memory address. End it before reusing keyBuf, so that
		// a new key is not mistaken for an unused key of an earlier prefetch.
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

// addCounterKey builds a limit's stored key in keyBuf and returns it. Keys returned earlier stay valid even if
// keyBuf grows.
func (n *policyScratch) addCounterKey(name, key []byte) []byte {
	begin := len(n.keyBuf)
	n.keyBuf = engine.NamedKey(n.keyBuf, name, key)
	return n.keyBuf[begin:len(n.keyBuf):len(n.keyBuf)]
}

// appendCounterKey is engine.NamedKey for a name without a tier. The compiler inlines it, which saves 2 % of a LIMIT.
func appendCounterKey(dst, name, key []byte) []byte {
	return append(append(append(dst, name...), ':'), key...)
}
