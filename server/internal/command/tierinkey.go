package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine/policy"
)

// tierInKeyError is called when a command finds nothing under key. It returns an error reply if the key contains a
// tier of an existing policy, like quota@pro:acme, and otherwise "". The real counter, quota:acme, would silently
// stay unsettled. The key cannot be an alias of that counter, because it is a valid key with its own hash slot and
// permissions. Unknown tiers count too, because checks accept them.
func (c *Ctx) tierInKeyError(key []byte) string {
	prefix, _, hasPrefix := bytes.Cut(key, []byte(":"))
	name, _, hasTier := policy.CutTier(prefix)
	if !hasPrefix || !hasTier || c.Tx.Policy(name) == nil {
		return ""
	}
	counter := append(bytes.Clone(name), key[len(prefix):]...)
	return "ERR the key " + policy.Quote(key) + " contains a tier, but all tiers share one counter: use " + policy.Quote(counter)
}

// rejectTierInKey writes the result of tierInKeyError, and reports whether there was one.
func (c *Ctx) rejectTierInKey(key []byte) bool {
	errLine := c.tierInKeyError(key)
	if errLine != "" {
		c.W.Error(errLine)
	}
	return errLine != ""
}
