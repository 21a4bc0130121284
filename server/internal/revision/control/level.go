package control

import (
	"context"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/rules"
)

// This file holds back what only some nodes of a cluster can read. An older node would fail open under such a rule.

var errPlansLevel = errors.New("some nodes of the cluster cannot read tiers and lifetime quotas: upgrade them first")

// checkLevel returns errPlansLevel if nodes at that level cannot read the policies or the rules.
func checkLevel(level int, policies []policy.Policy, documents []*rules.Parsed) error {
	if level >= policy.PlansLevel {
		return nil
	}
	tooNew := func(p policy.Policy) bool { return p.Level() >= policy.PlansLevel }
	if slices.ContainsFunc(policies, tooNew) || slices.ContainsFunc(documents, (*rules.Parsed).NamesTiers) {
		return errPlansLevel
	}
	return nil
}

// upgradeHasEnded reports whether files that were refused with errPlansLevel can be adopted now. Nothing announces that.
func (c *Controller) upgradeHasEnded(ctx context.Context) bool {
	if !c.awaitsUpgrade.Load() || c.o.Cluster.Level() < policy.PlansLevel {
		return false
	}
	var level int
	err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { level = tx.Level() })
	return err == nil && level >= policy.PlansLevel
}
