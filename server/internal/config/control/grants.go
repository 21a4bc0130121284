package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/revision"
)

// This file warns operators about the grants that a revision ends, because customers have paid for those grants.

// countTimeout bounds the total time spent counting grants for one revision, so that a shard that is down cannot
// block a rollback.
const countTimeout = 2 * time.Second

// policiesLosingGrants returns the policies of the old set that may lose grants, because the new set either drops
// the policy or changes it in a way that ends grants.
func policiesLosingGrants(before, after *policy.Set) (all []*policy.Named) {
	for _, old := range before.List() {
		next := after.Get([]byte(old.Name))
		if revision.MayHaveGrants(old) && (next == nil || policy.EffectOnGrants(&old.Policy, &next.Policy) != "") {
			all = append(all, old)
		}
	}
	return all
}

// purgedPoliciesWithGrants returns the retired policies that the new set deletes for good, if they may have grants.
func purgedPoliciesWithGrants(before, after *policy.Set) (all []*policy.Named) {
	if !hasRetired(before) {
		return nil // Differences would sort and encode each new policy for nothing
	}
	after.Differences(before, func(op uint8, name []byte) {
		if op == policy.DropPolicy && revision.MayHaveGrants(before.Retired(name)) {
			all = append(all, before.Retired(name))
		}
	})
	return all
}

func hasRetired(set *policy.Set) bool { return set.RetiredSince(0) > 0 }

// describeGrants returns a text like "its 3 grants", or "" if the policy has none.
func (c *Controller) describeGrants(ctx context.Context, name string) string {
	switch n, err := c.o.CountGrants(ctx, name); {
	case err != nil:
		return fmt.Sprintf("any grants that it has, which cannot be counted now (%v)", err)
	case n == 0:
		return ""
	case n == 1:
		return "its 1 grant"
	default:
		return fmt.Sprintf("its %d grants", n)
	}
}

// addEndedGrantCounts counts the grants that a plan ends, and adds the counts to the plan's consequences.
func (c *Controller) addEndedGrantCounts(ctx context.Context, p *plan) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	p.addGrantConsequences(func(name string) string { return c.describeGrants(ctx, name) })
}

// addGrantConsequences adds a warning to each entry of p.Changes that ends grants, and marks the entry as needing
// confirmation. describe returns a phrase for a policy's grants, as describeGrants does.
func (p *plan) addGrantConsequences(describe func(policy string) string) {
	if p.after == nil {
		return
	}
	for _, old := range slices.Concat(policiesLosingGrants(p.before, p.after), purgedPoliciesWithGrants(p.before, p.after)) {
		grants := describe(old.Name)
		if grants == "" {
			continue
		}
		sentence := "This deletes " + grants + "."
		switch next := p.after.Get([]byte(old.Name)); {
		case p.after.Retired([]byte(old.Name)) != nil:
			sentence = "This deletes " + grants + ", unless the policy comes back while the history has this revision."
		case next != nil && next.Kind == limit.KindCalendar:
			sentence = "Running grants end with the new period, so this ends " + grants + " with the current " + policy.Pace(next.Kind, next.Limit) + ", except for kept units."
		case next != nil:
			sentence = "Only a calendar window has grants, so this ends " + grants + ", unless it is rolled back."
		}
		at := slices.IndexFunc(p.Changes, func(c diff.Change) bool { return c.Kind == string(revision.Policies) && c.Name == old.Name })
		if at < 0 {
			at = len(p.Changes)
			p.Changes = append(p.Changes, diff.Forgotten(&old.Policy, false))
		}
		change := &p.Changes[at]
		change.Consequence, change.Confirm = strings.TrimSpace(change.Consequence+" "+sentence), true
	}
}

// logEndedGrants warns if a revision made from the nodes' files ends grants, since no operator confirms such a
// revision. Counting grants queries every shard, so only the leader logs.
func (c *Controller) logEndedGrants(before, after *policy.Set) {
	losing := slices.DeleteFunc(policiesLosingGrants(before, after), func(p *policy.Named) bool { return !p.File })
	if len(losing) == 0 || !c.members().selfIsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), countTimeout)
	defer cancel()
	for _, old := range losing {
		if grants := c.describeGrants(ctx, old.Name); grants != "" {
			c.o.Log.Warn("the revision ends the grants of a policy; stint config rollback brings them back", "policy", old.Name, "ends", grants)
		}
	}
}
