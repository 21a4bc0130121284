package dispatch

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
)

// sampleUnknownTiers records samples of the unknown tiers in a batch that may be forwarded to another node, so that
// this node reports them too.
func (d dispatcher) sampleUnknownTiers() {
	table := d.asker.Table
	for i := range d.batch.Requests {
		r := &d.batch.Requests[i]
		if name := table.All[r.Cmd].Name; name != "exec" {
			check.EachTier(name, r.Args, d.sampleUnknownTier)
			continue
		}
		table.EachQueued(r.Args, func(cmd *command.Command, args [][]byte) {
			check.EachTier(cmd.Name, args, d.sampleUnknownTier)
		})
	}
}

func (d dispatcher) sampleUnknownTier(arg []byte) {
	name, tier, _ := policy.CutTier(arg)
	p := d.asker.policies().findByName(name)
	if p == nil || d.asker.UnknownTiers == nil {
		return
	}
	if _, known := p.InTier(tier); !known {
		d.asker.UnknownTiers.Sample(name, tier)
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
