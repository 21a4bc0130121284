package ask

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// writeFailureModes writes the field that WITH MODES adds to the reply of CHECK: what would answer each limit if this node could
// not decide it. Clients remember that for the time when they cannot reach any node.
func (c *checkBatch) writeFailureModes(w *resp.Writer, limits []check.Limit, rows []check.Row) {
	c.describer.beginTx(c.asker, 0, nil)
	defer c.describer.endTx()
	w.Array(len(limits))
	for i := range limits {
		switch p := c.findPolicy(&limits[i]); {
		case rows[i].Reason == check.ReasonShadow: // a follower may not know of an edit yet
			w.Simple(policy.FailOpen.String())
		case p == nil: // a guess could make a client forget that the policy is closed
			w.Null()
		case p.Shadow:
			w.Simple(policy.FailOpen.String())
		default:
			w.Simple(effectiveFailureMode(&p.Policy, policy.FailDefault, c.asker.Mode).String())
		}
	}
}

// findPolicy finds what policyLookup would, without allocating for a policy that the state has.
func (c *checkBatch) findPolicy(l *check.Limit) *engine.Policy {
	if p := c.describer.findPolicy(l); p != nil {
		return p
	}
	return c.asker.policies().findPolicy(l.Policy)
}
