package command

import (
	"cmp"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// This file deletes policies. Customers have paid for grants, so deleting a policy that has grants requires FORCE.
// The command counts the grants on its own shard, and the router counts those on the other shards.

func runPolicyDel(c *Ctx) {
	name, force := c.Args[2], len(c.Args) == 4 && EqualFold(c.Args[3], "FORCE")
	if len(c.Args) > 3 && !force {
		c.WrongArity()
		return
	}
	p := c.Tx.Policy(name)
	if err := policy.CheckName(name); err != nil && p == nil { // a rule's record can be deleted too, although its name is not a valid policy name
		c.W.Error(ErrPolicy(err))
		return
	}
	if !c.requireNotFilePolicy(name) {
		return
	}
	if !force {
		if n := countGrants(c.Tx, p); n > 0 {
			c.W.Error(policy.GrantsError(name, n))
			return
		}
	}
	if force && c.Tx.RetiredPolicy(name) != nil {
		c.writeBoolOrError(true, c.Tx.EditPolicies(func(s *policy.Set) error { return s.Change(policy.DropPolicy, name) }))
	} else {
		c.writeBoolOrError(c.Tx.DeletePolicy(name), nil)
	}
	c.scratch().reset()
	if log := c.Log; log != nil && p != nil && p.History > 0 {
		c.Tx.After(func() {
			log.Warn("a policy with a usage history is deleted, so its usage can no longer be exported: if this was a mistake, recreate the policy now", "policy", p.Name, "was", strings.Join(p.Words(), " "))
		})
	}
}

func runPolicyGrants(c *Ctx) {
	name := c.Args[2]
	if err := policy.CheckName(name); err != nil {
		c.W.Error(ErrPolicy(err))
		return
	}
	c.W.Int(countGrants(c.Tx, cmp.Or(c.Tx.Policy(name), c.Tx.RetiredPolicy(name))))
}

// countGrants returns the number of active grants of p, or 0 if p is nil. It includes grants from before a change
// of algorithm, because they apply again if the change is reverted.
func countGrants(tx *engine.Tx, p *engine.Policy) int64 {
	if p == nil {
		return 0
	}
	return engine.GrantsOf(tx, p).Count()
}
