package command

import (
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// This file logs warnings about commands that are valid but probably mistakes. The warnings cannot go into the
// replies, because programs compare replies exactly.

// inlineWarningEvery is the minimum time between warnings about inline limits, in ns. Otherwise every check would
// log one.
const inlineWarningEvery = int64(time.Hour)

// warnOfSuspiciousLimit logs a warning if a limit that was just stored may not do what its author meant.
func (c *Ctx) warnOfSuspiciousLimit(p *policy.Policy) {
	if c.Log == nil {
		return
	}
	for _, text := range policy.Warnings(p, c.Tx.Now()) {
		c.Log.Warn("a limit may not do what was meant", "policy", p.Name, "warning", text)
	}
}

// warnOfDroppedOptions logs the options of old that a POLICY SET has left out, and the arguments that would restore
// them.
func (c *Ctx) warnOfDroppedOptions(old, next *policy.Policy) {
	log, dropped := c.Log, policy.DroppedOptions(old, next, c.Args[3:])
	if log == nil || dropped == "" {
		return
	}
	c.Tx.After(func() {
		log.Warn("POLICY SET has dropped the options that the command did not repeat: if this was a mistake, set the policy again with those options",
			"policy", old.Name, "dropped", dropped, "was", strings.Join(old.Words(), " "))
	})
}

// warnOfLostGrants logs a warning if a POLICY SET affects the existing grants of the policy. The warning has no
// count, because the command sees only one shard.
func (c *Ctx) warnOfLostGrants(old *policy.Named, next *policy.Policy) {
	log, effect := c.Log, policy.EffectOnGrants(&old.Policy, next)
	if log == nil || effect == "" || !revision.MayHaveGrants(old) {
		return
	}
	c.Tx.After(func() {
		log.Warn("after POLICY SET, any grants of the policy "+effect+": POLICY GRANTS shows how many grants exist. If this was a mistake, restore the previous definition now",
			"policy", old.Name, "was", strings.Join(old.Words(), " "))
	})
}

// warnOfLongInlineWindow logs a warning if a check's inline limit has a very long window.
func (c *Ctx) warnOfLongInlineWindow(kind limit.Kind, l limit.Params) {
	if !policy.IsLongWindow(kind, limit.PeriodOf(l)) || c.Log == nil || c.executor == nil {
		return
	}
	now, due := c.Tx.Now(), c.executor.nextInlineWarning.Load()
	if now < due || !c.executor.nextInlineWarning.CompareAndSwap(due, now+inlineWarningEvery) {
		return
	}
	c.Log.Warn("an inline limit may not do what was meant", "command", c.cmd.Name, "warning", policy.LimitWarning(&policy.Policy{Kind: kind, Limit: l}, now))
}
