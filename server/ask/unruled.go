package ask

import (
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/command"
)

// WithoutRules answers a gateway's request by the server's failure mode, on a node that does not know the rules for that
// reason. The results are those of Enforce. Mode local has no limit to take a share of, so it fails.
func (a *Asker) WithoutRules(why string) (d answer.Decision, ok bool, cause error) {
	why = "the rules are not known: " + why
	mode := a.Mode
	if mode != policy.FailClosed && (mode != policy.FailOpen || a.Exclusion() != "") {
		mode = policy.FailError
	}
	if a.Clock != nil { // a single node has no outages
		a.begin(why)
		a.count(answering{mode: mode, decision: true})
	}
	d.Allowed = mode == policy.FailOpen
	if !d.Allowed {
		d.Wait = time.Second
	}
	if ok = mode != policy.FailError; ok {
		d.Limits = []answer.Limit{{Allowed: d.Allowed, Wait: d.Wait, Reason: mode.String()}}
	}
	return d, ok, errorOf([]byte(command.ErrDown(why)))
}
