package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine/policy"
)

// reportTierInKey is called when a command finds nothing under key. It records a warning if the key contains a
// tier, like quota@pro:acme. The real counter, quota:acme, is then never settled or released. The key cannot be
// treated as an alias, because it is also a valid key in its own right.
func (c *Ctx) reportTierInKey(key []byte) {
	prefix, _, hasPrefix := bytes.Cut(key, []byte(":"))
	name, tier, hasTier := policy.CutTier(prefix)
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
