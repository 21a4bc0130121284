package ask

import (
	"log/slog"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
)

// Audit reports what keeps a gateway's rules from working as written: a policy that does not exist, and a delay,
// which gateways ignore. Named policies change at run time, so loading the rules cannot tell. d is what Limits
// returned for limits, with or without an error.
func (a *Asker) Audit(log *slog.Logger, limits []Limit, d *answer.Decision) {
	for i := range limits {
		name := limits[i].Policy
		if i >= len(d.Limits) || d.Limits[i].Quota == 0 { // during an outage the node cannot know
			if !a.Outage() && a.policies().isMissing(name) {
				a.Wiring.Report(log, check.WiringUnknownPolicy, "policy", string(name))
			}
		} else if l := &d.Limits[i]; d.Allowed && l.Leaky && l.Wait > 0 && !l.Shadow {
			a.Wiring.Report(log, check.WiringDelay, "policy", l.Name)
		}
	}
}
