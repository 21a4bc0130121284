package share

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// Decide is engine.Tx.Decide with a part of the policy's limit. A receipt stays in this Share.
func (tx *Tx) Decide(r *engine.Request, m limit.Mode) error {
	if r.Policy.Kind == limit.None {
		r.Decision = allowed
		return nil
	}
	part := *r
	whole, key := tx.holding(r.Policy, r.Key)
	part.Policy, part.Key = tx.policy(whole, key, r.ID), key
	err := tx.Tx.Decide(&part, m)
	r.Decision = part.Decision
	r.Result = notNever(r.Result, r.Cost, mostOf(whole))
	return err
}
