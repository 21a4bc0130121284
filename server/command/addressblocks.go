package command

import (
	"net/netip"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// withUnlessBlockedAddress returns p with the address of a check's UNLESSBLOCKED. The result is valid until named.copies is emptied,
// which each command does once.
func (c *Ctx) withUnlessBlockedAddress(p *engine.Policy, parsed *check.Check) *engine.Policy {
	outage := c.fail != policy.FailDefault // a sidecar then knows of blocks that its copy of p does not show
	if p.Usual == nil && !outage {
		return p
	}
	n := c.scratch()
	if len(n.copies) == 0 {
		n.copies = slices.Grow(n.copies, len(parsed.Limits)) // they must not move
	}
	n.copies = append(n.copies, *p)
	own := &n.copies[len(n.copies)-1]
	own.UnlessBlocked = parsed.Blockable()
	return own
}

// attributeBlockToAddress changes the reason of a row to address if it is blocked for the address of UNLESSBLOCKED alone. That includes
// an invalid key, which blockedAddressKey has replaced.
func attributeBlockToAddress(row *check.Row, l *check.Limit, d *engine.Decision) {
	if row.Reason == check.ReasonBlocked && (d.ByAddress || (len(l.Address) == 0 && !isValidPolicyKey(l.Policy, l.Key))) {
		row.Reason = check.ReasonAddress
	}
}

// blockedAddressKey returns the key of the address of FROM or UNLESSBLOCKED if a block denies that, or else nil. It stands in
// for an invalid key, whose error would let a blocked client pass a caller that fails open. word names the policy.
func (c *Ctx) blockedAddressKey(p *engine.Policy, policyArg []byte, m limit.Mode) []byte {
	for _, address := range [...]netip.Prefix{p.From, p.UnlessBlocked} {
		if !address.IsValid() || m == limit.Force {
			continue
		}
		key := policy.AppendNetwork(engine.NamedKey(nil, policyArg, nil), address)
		d, err := c.decider.Limit(p, key, 1, limit.Peek, nil)
		if err == nil && d.Reason == engine.ReasonBlocked {
			return key
		}
	}
	return nil
}
