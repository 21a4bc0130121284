package dispatch

import (
	"log/slog"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
)

// Audit reports two misconfigurations of a gateway's rules: a policy that does not exist, and a policy that returns
// a delay, which gateways ignore. Neither can be detected when the rules are loaded, because named policies change
// at run time. d is the decision returned for limits, even if it came with an error.
func (a *Asker) Audit(log *slog.Logger, limits []Limit, d *answer.Decision) {
	for i := range limits {
		name := limits[i].Policy
		if i >= len(d.Limits) || d.Limits[i].Quota == 0 { // the policy may be missing, but the node cannot tell during an outage
			if !a.Outage() && a.policies().isPolicyMissing(name) {
				a.Wiring.Report(log, check.WiringUnknownPolicy, "policy", string(name))
			}
		} else if l := &d.Limits[i]; d.Allowed && l.Leaky && l.Wait > 0 && !l.Shadow {
			a.Wiring.Report(log, check.WiringDelay, "policy", l.Name)
		}
	}
}
