package ask

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// sampleAndStripTiers looks at the tiers of a batch that another node may decide. It samples unknown ones, so that the node that
// a caller uses shows the problem too. During an upgrade it removes them all: no policy has tiers yet, and an older
// leader would reply "unknown policy", after which a caller that fails open is not limited.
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
				beforePlans = nil // a sidecar may wait for the answer, so once is enough
				return
			}
			if !cloned { // the words are the caller's
				r.Args, cloned = slices.Clone(r.Args), true
			}
			r.Args[at] = name
		})
	}
}

// eachTier is check.EachTier for a request, which may be a transaction.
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

// lowerTier returns the word with the lower limit of two that name one policy. If this node does not know that, it is the
// policy's name, whose own limit is the lowest.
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
