package ask

import (
	"log/slog"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/wiring"
)

// Audit reports what keeps a gateway's rules from working as written: a policy that does not exist, and a delay,
// which gateways ignore. Named policies change at run time, so loading the rules cannot tell. d is what Limits
// returned for limits, with or without an error.
func (a *Asker) Audit(log *slog.Logger, limits []Limit, d *answer.Decision) {
	for i := range limits {
		name := limits[i].Policy
		if i >= len(d.Limits) || d.Limits[i].Quota == 0 {
			if a.lacks(name) {
				a.Wiring.Report(log, wiring.UnknownPolicy, "policy", string(name))
			}
		} else if l := &d.Limits[i]; d.Allowed && l.Leaky && l.Wait > 0 && !l.Shadow {
			a.Wiring.Report(log, wiring.Delay, "policy", l.Name)
		}
	}
}

// lacks reports whether name is the name of a policy that does not exist. During an outage the node cannot know.
// One that a revision has dropped still decides for rules.
func (a *Asker) lacks(name []byte) bool {
	if a.Outage() || policy.CheckName(name) != nil {
		return false
	}
	tx := a.State.Begin(0)
	defer tx.End()
	return tx.Policy(name) == nil && tx.RetiredPolicy(name) == nil
}
