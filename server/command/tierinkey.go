package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine/policy"
)

// reportTierInKey is for a command that has found nothing under a key. It reports one like quota@pro:acme, which a 0.4
// client makes of a check under a tier: the counter quota:acme then keeps its estimate or its lease. There can be no
// alias, because such a key is valid too.
func (c *Ctx) reportTierInKey(key []byte) {
	word, _, hasPrefix := bytes.Cut(key, []byte(":"))
	name, tier, hasTier := policy.CutTier(word)
	e := c.executor
	if !hasPrefix || !hasTier || e == nil || e.UnknownTiers == nil || c.Tx.Preparing() {
		return
	}
	p := c.Tx.Policy(name)
	if p == nil {
		return
	}
	if _, known := p.InTier(tier); known {
		e.UnknownTiers.InKey.Keep(name, tier)
	}
}
