package control

import (
	"context"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// This file rejects policies and rules until all nodes of the cluster can read them. An older node would fail open
// under a rule that it cannot read.

var (
	errPlansLevel   = errors.New("some nodes of the cluster cannot read tiers and lifetime quotas: upgrade them first")
	errOverageLevel = errors.New("some nodes of the cluster cannot read a calendar quota with the limit 0: upgrade them first")
	errSyntaxLevel  = errors.New("some nodes of the cluster cannot read a rule with the key all, or with a rate that has an exponent or many digits: upgrade them first")
	errSecretsLevel = errors.New("some nodes of the cluster cannot read a rule with a secret: key, which needs stint 0.9: upgrade them first")
)

// requiredLevelForError returns the format level that would resolve an error from checkFormatLevel, or 0 for any
// other error.
func requiredLevelForError(err error) int32 {
	switch err {
	case errPlansLevel:
		return policy.PlansLevel
	case errOverageLevel:
		return policy.OverageLevel
	case errSyntaxLevel:
		return revision.SyntaxLevel
	case errSecretsLevel:
		return revision.SecretsLevel
	}
	return 0
}

// checkFormatLevel returns an error if nodes at that level cannot read the policies or the rules.
func checkFormatLevel(level int, policies []policy.Policy, documents []*rules.Parsed) error {
	needed := 0
	for i := range policies {
		needed = max(needed, policies[i].Level())
	}
	neededByRules := 0
	for _, d := range documents {
		neededByRules = max(neededByRules, d.Level)
	}
	switch {
	case level < neededByRules && neededByRules >= revision.SecretsLevel:
		return errSecretsLevel
	case level < neededByRules:
		return errSyntaxLevel
	case level < policy.OverageLevel && needed >= policy.OverageLevel:
		return errOverageLevel
	case level < policy.PlansLevel && (needed >= policy.PlansLevel || slices.ContainsFunc(documents, (*rules.Parsed).NamesTiers)):
		return errPlansLevel
	}
	return nil
}

// secretsAwaitUpgrade reports whether a change has valid rules with a secret key, which some nodes cannot read. An
// older leader takes that key for a mistake.
func (c *Controller) secretsAwaitUpgrade(q *Change) bool {
	files := q.Files[revision.Rules]
	level := c.o.Cluster.Level()
	if files == nil || level == 0 || level >= revision.SecretsLevel {
		return false
	}
	parsed, err := rules.ParseWithin(&memlimit.Budget{Room: memlimit.Serving}, revision.Rules, files)
	return err == nil && parsed.Level >= revision.SecretsLevel
}

// upgradeHasEnded reports whether the cluster has reached the format level needed by files that checkFormatLevel
// rejected. It must be polled, because there is no notification of a level change.
func (c *Controller) upgradeHasEnded(ctx context.Context) bool {
	awaited := int(c.awaitedLevel.Load())
	if awaited == 0 || c.o.Cluster.Level() < awaited {
		return false
	}
	var level int
	err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { level = tx.Level() })
	return err == nil && level >= awaited
}
