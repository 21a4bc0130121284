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
	whole := tx.findWhole(r.Policy, r.Key)
	part.Policy = tx.policy(whole.policy, whole.key, r.ID)
	part.Key = whole.key
	err := tx.Tx.Decide(&part, m)
	r.Decision = whole.correctWait(part.Decision, r.Cost)
	return err
}
