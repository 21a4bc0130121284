package command

import (
	"net/netip"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// withUnlessBlockedAddress returns a copy of p that carries the check's UNLESSBLOCKED address, or p itself if no
// override can apply. The copy is valid until a later command empties policyScratch.copies.
func (c *Ctx) withUnlessBlockedAddress(p *engine.Policy, parsed *check.Check) *engine.Policy {
	outage := c.fail != policy.FailDefault // in an outage, a sidecar may have cached blocks that its copy of p does not show
	if p.Usual == nil && !outage {
		return p
	}
	n := c.scratch()
	if len(n.copies) == 0 {
		n.copies = slices.Grow(n.copies, len(parsed.Limits)) // preallocate, so that pointers to the copies stay valid
	}
	n.copies = append(n.copies, *p)
	own := &n.copies[len(n.copies)-1]
	own.UnlessBlocked = parsed.Blockable()
	return own
}

// attributeBlockToAddress changes a row's reason from "blocked" to "address" when the UNLESSBLOCKED address is
// blocked and the key is not. It does the same if the key was invalid and blockedAddressKey has replaced it with
// that address.
func attributeBlockToAddress(row *check.Row, l *check.Limit, d *engine.Decision) {
	if row.Reason == check.ReasonBlocked && (d.ByAddress || (len(l.Address) == 0 && !isValidPolicyKey(l.Policy, l.Key))) {
		row.Reason = check.ReasonAddress
	}
}

// blockedAddressKey returns the counter key of the FROM or UNLESSBLOCKED address if that address is blocked.
// Otherwise, and always for FORCE, it returns nil. Callers use the result in place of an invalid key. If they
// replied with an error, an application that fails open would admit the blocked client.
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
