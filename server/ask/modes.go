package ask

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// writeModes writes the field that WITH MODES adds to the reply of CHECK: what would answer each limit if this node could
// not decide it. Clients remember that for the time when they cannot reach any node.
func (c *checkBatch) writeModes(w *resp.Writer, limits []check.Limit, rows []check.Row) {
	c.describer.begin(c.asker, 0, nil)
	defer c.describer.end()
	w.Array(len(limits))
	for i := range limits {
		switch p := c.findPolicyOfMode(&limits[i]); {
		case rows[i].Reason == check.ReasonShadow: // a follower may not know of an edit yet
			w.Simple(policy.FailOpen.String())
		case p == nil: // a guess could make a client forget that the policy is closed
			w.Null()
		case p.Shadow:
			w.Simple(policy.FailOpen.String())
		default:
			w.Simple(modeUnder(&p.Policy, policy.FailDefault, c.asker.Mode).String())
		}
	}
}

// findPolicyOfMode finds what policyLookup would, without allocating for a policy that the state has.
func (c *checkBatch) findPolicyOfMode(l *check.Limit) *engine.Policy {
	if p := c.describer.findPolicy(l); p != nil {
		return p
	}
	return c.asker.policies().findPolicy(l.Policy)
}
