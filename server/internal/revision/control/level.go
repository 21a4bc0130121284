package control

import (
	"context"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// This file holds back what only some nodes of a cluster can read. An older node would fail open under such a rule.

var (
	errPlansLevel   = errors.New("some nodes of the cluster cannot read tiers and lifetime quotas: upgrade them first")
	errOverageLevel = errors.New("some nodes of the cluster cannot read a calendar quota with the limit 0: upgrade them first")
	errSyntaxLevel  = errors.New("some nodes of the cluster cannot read a rule with the key all, or with a rate that has an exponent or many digits: upgrade them first")
)

// requiredLevelForError returns the format level that ends an error of checkFormatLevel, or 0 for another error.
func requiredLevelForError(err error) int32 {
	switch err {
	case errPlansLevel:
		return policy.PlansLevel
	case errOverageLevel:
		return policy.OverageLevel
	case errSyntaxLevel:
		return revision.SyntaxLevel
	}
	return 0
}

// checkFormatLevel returns an error if nodes at that level cannot read the policies or the rules.
func checkFormatLevel(level int, policies []policy.Policy, documents []*rules.Parsed) error {
	needed := 0
	for i := range policies {
		needed = max(needed, policies[i].Level())
	}
	switch {
	case slices.ContainsFunc(documents, func(d *rules.Parsed) bool { return d.Level > level }):
		return errSyntaxLevel
	case level < policy.OverageLevel && needed >= policy.OverageLevel:
		return errOverageLevel
	case level < policy.PlansLevel && (needed >= policy.PlansLevel || slices.ContainsFunc(documents, (*rules.Parsed).NamesTiers)):
		return errPlansLevel
	}
	return nil
}

// upgradeHasEnded reports whether files that checkFormatLevel has refused can be adopted now. Nothing announces that.
func (c *Controller) upgradeHasEnded(ctx context.Context) bool {
	awaited := int(c.awaitedLevel.Load())
	if awaited == 0 || c.o.Cluster.Level() < awaited {
		return false
	}
	var level int
	err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { level = tx.Level() })
	return err == nil && level >= awaited
}
