package dispatch

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// writeFailureModes writes the field that WITH MODES adds to the reply of CHECK: the failure mode of each limit.
// Clients cache these modes, and apply them when they cannot reach any node.
func (c *checkBatch) writeFailureModes(w *resp.Writer, limits []check.Limit, rows []check.Row) {
	c.describer.beginTx(c.asker, 0, nil)
	defer c.describer.endTx()
	w.Array(len(limits))
	for i := range limits {
		switch p := c.findPolicy(&limits[i]); {
		case rows[i].Reason == check.ReasonShadow: // trust the row, because a follower's copy of the policy may be stale
			w.Simple(policy.FailOpen.String())
		case p == nil: // unknown policy: a guessed mode could replace "closed" in a client's cache
			w.Null()
		case p.Shadow:
			w.Simple(policy.FailOpen.String())
		default:
			w.Simple(effectiveFailureMode(&p.Policy, policy.FailDefault, c.asker.Mode).String())
		}
	}
}

// findPolicy is like policyLookup.findPolicy, but does not allocate if the policy is in the keyspace.
func (c *checkBatch) findPolicy(l *check.Limit) *engine.Policy {
	if p := c.describer.findPolicy(l); p != nil {
		return p
	}
	return c.asker.policies().findPolicy(l.Policy)
}
