package ask

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// sampleAndStripTiers inspects the tiers in a batch that may be forwarded to another node. It records samples of
// unknown tiers, so that this node reports them too.
//
// During an upgrade from a release without tiers, it also strips all tiers from the arguments. This is safe because
// no policy has tiers yet. An older leader would otherwise reply "unknown policy", and callers that fail open would
// not be limited at all.
func (d dispatcher) sampleAndStripTiers() {
	beforePlans := d.asker.BeforePlans
	for i := range d.batch.Requests {
		r := &d.batch.Requests[i]
		cloned := false
		d.eachTier(r, func(at int) {
			name, tier, _ := policy.CutTier(r.Args[at])
			upgrading := beforePlans != nil && beforePlans()
			d.sampleUnknownTier(name, tier, upgrading)
			if !upgrading {
				beforePlans = nil // do not call BeforePlans again for this batch: in a sidecar it may block
				return
			}
			if !cloned { // copy on write: the caller owns Args
				r.Args, cloned = slices.Clone(r.Args), true
			}
			r.Args[at] = name
		})
	}
}

// eachTier calls f with the index of each argument that names a tier, including in the queued commands of an EXEC.
func (d dispatcher) eachTier(r *store.Request, f func(at int)) {
	table := d.asker.Table
	if name := table.All[r.Cmd].Name; name != "exec" {
		check.EachTier(name, r.Args, f)
		return
	}
	table.EachQueued(r.Args, func(cmd *command.Command, first int, args [][]byte) {
		check.EachTier(cmd.Name, args, func(at int) { f(first + at) })
	})
}

func (d dispatcher) sampleUnknownTier(name, tier []byte, upgrading bool) {
	p := d.asker.policies().findByName(name)
	if p == nil || d.asker.UnknownTiers == nil {
		return
	}
	if _, known := p.InTier(tier); !known {
		d.asker.UnknownTiers.Sample(name, tier, upgrading)
	}
}

// lowerTier takes two references to the same policy, such as api@free and api@pro, and returns the one with the
// lower limit. If this node does not know the policy, it returns the name without a tier, because a policy's base
// limit is its lowest.
func (l policyLookup) lowerTier(a, b []byte) []byte {
	if slices.Equal(a, b) {
		return a
	}
	first, second := l.findPolicy(a), l.findPolicy(b)
	switch {
	case first == nil || second == nil:
		return check.PolicyName(a)
	case check.IsLower(&second.Policy, &first.Policy):
		return b
	}
	return a
}
