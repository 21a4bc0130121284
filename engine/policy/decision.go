package policy

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Reason says why a decision under a policy is what it is.
type Reason uint8

// The reasons that there are.
const (
	ReasonOK      Reason = iota // it was allowed
	ReasonExempt                // allowed because of an override, and nothing was consumed
	ReasonQuota                 // refused for the limit itself
	ReasonReduced               // refused, and the policy's full limit would have allowed
	ReasonBanned                // refused because the key is banned
	ReasonBlocked               // refused because of an override
	ReasonShadow                // allowed because the policy only watches: it would have been refused

	// No decision could be made, and a failure mode refused.
	ReasonClosed
	ReasonLocal // by this node's share of the limit

	ReasonRepeat // allowed before: the request has a receipt, and nothing was consumed
)

var reasonNames = [...]string{"ok", "exempt", "quota", "reduced", "banned", "blocked", "shadow", "closed", "local", "repeat"}

// String is the reason's word in replies. A newer node of a cluster may send one that is not known here.
func (r Reason) String() string {
	if int(r) < len(reasonNames) {
		return reasonNames[r]
	}
	return "other"
}

// Refuses says whether it is a reason to refuse.
func (r Reason) Refuses() bool { return r > ReasonExempt && r != ReasonRepeat }

// Decision is the answer to a decision under a policy. The policy's jitter is in WaitMs
// and ResetMs already.
type Decision struct {
	limit.Result
	Reason Reason

	// ByAddress says of ReasonBlocked that the address of UnlessBlocked is blocked, and the key is not.
	ByAddress bool
}

// Title is the policy's name, or its algorithm if it has none.
func (p *Policy) Title() string {
	if p.Name == "" {
		return p.Algorithm()
	}
	return p.Name
}

// Admits is the limit that is admitted against: Scale percent of it, but at least 1 of a limit above 0.
func (p *Policy) Admits() int64 {
	units := view.Units(p.Limit)
	if p.Scale == 100 {
		return units
	}
	return max(min(units, 1), units/100*int64(p.Scale)+units%100*int64(p.Scale)/100)
}

// Bans says whether a ban stands in the way of a request under the policy.
func (p *Policy) Bans(m limit.Mode) bool { return p.Ban.After > 0 && m != limit.Force }
