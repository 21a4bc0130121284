package command

import (
	"cmp"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/policylint"
)

// This file deletes policies. Somebody has paid for their grants, so those are never deleted unasked. A command sees one
// shard, and the router counts on the others.

func runPolicyDel(c *Ctx) {
	name, force := c.Args[2], len(c.Args) == 4 && EqualFold(c.Args[3], "FORCE")
	if len(c.Args) > 3 && !force {
		c.WrongArity()
		return
	}
	p := c.Tx.Policy(name)
	if err := policy.CheckName(name); err != nil && p == nil { // or the record of a rule
		c.W.Error(ErrPolicy(err))
		return
	}
	if !c.requireNotFilePolicy(name) {
		return
	}
	if !force {
		if n := countGrants(c.Tx, p); n > 0 {
			c.W.Error(policylint.GrantsError(name, n))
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
			log.Warn("a policy with a usage history is deleted, so that cannot be exported: if that is a mistake, set it again now", "policy", p.Name, "was", strings.Join(p.Words(), " "))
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

// countGrants returns how many running grants a policy has, which may be nil. Those from before an edit to another
// algorithm are among them, because they count again if that is undone.
func countGrants(tx *engine.Tx, p *engine.Policy) int64 {
	if p == nil {
		return 0
	}
	return engine.GrantsOf(tx, p).Count()
}
