package operate

import (
	"cmp"
	"context"
	"slices"

	"github.com/stint-dev/stint/server/resp"
)

// An action is a remedy if a denied key passes after it. The server has no dry run of a change, so that is worked out
// here. Where the replies do not tell, as under a bucket in place of a window, an action is no remedy.

// predictedState is the state of a key after an action.
type predictedState struct {
	policyLimit     limitSpec // the policy's limit
	tiers           []tier    // that the key's next check may name
	scale           int64     // percent; 0: none
	layers          []fields  // of the override that applies now, the first on top
	banned          bool
	reset           bool // the usage is forgotten
	refundsCapacity bool // a spent bucket gets the added capacity: see widen
}

// currentState is the state of the key if nothing is done.
func (k *keyInspector) currentState() predictedState {
	return predictedState{policyLimit: k.policyLimit, tiers: k.findCandidateTiers(), scale: k.scale, layers: overrideLayers(k.override), banned: k.remainingBanMs(k.override) > 0}
}

// stateAfterUnblock is the state without the blocks and the ban.
func (k *keyInspector) stateAfterUnblock(reset bool) predictedState {
	p := k.currentState()
	if k.blocked || k.hasOwnBlock() {
		p.layers = slices.DeleteFunc(p.layers, isBlock)
	}
	p.banned = false
	p.reset = reset
	return p
}

// stateAfterRaise is the state after a raise such as x10, which also ends a ban.
func (k *keyInspector) stateAfterRaise(word string) predictedState {
	p := k.currentState()
	p.layers = slices.Insert(p.layers, 0, fields{"override": resp.Reply{Text: word}})
	p.banned = false
	p.refundsCapacity = isEmptyBucket(k.stored)
	return p
}

// readSupernetOverrides reads the overrides of the networks around the one that applies, which INSPECT leaves out.
func (k *keyInspector) readSupernetOverrides(ctx context.Context, s Server) error {
	if k.Allowed || k.overrideKey == "" || !k.from.IsValid() || k.legacy {
		return nil
	}
	for inner := parseNetwork(k.trimPolicy(k.overrideKey)); inner.Bits() != 0; {
		outer := k.from
		if inner.IsValid() {
			outer, _ = inner.Addr().Prefix(inner.Bits() - 1)
		}
		states, err := inspectKeys(ctx, s, []string{k.name + ":" + formatNetwork(outer)})
		if err != nil || states[0].text("override") == "" {
			return err
		}
		k.outerLayers = append(k.outerLayers, overrideLayers(states[0])...)
		inner = cmp.Or(parseNetwork(k.trimPolicy(states[0].text("override_key"))), outer)
		if !isSubnet(outer, inner) { // an IPv4 network that covers an IPv6 address
			return nil
		}
	}
	return nil
}

// markIfRemedy marks an action as a remedy if the key is denied now and passes in p. If that depends on a tier which
// stint cannot know, the effect says so.
func (k *keyInspector) markIfRemedy(a Action, p predictedState) Action {
	passing := k.findPassingTiers(p)
	a.Remedy = !k.Allowed && len(passing) > 0
	if a.Remedy && len(passing) < len(p.tiers) {
		a.Effect += " The key then passes under " + describeTiers(passing) + "."
	}
	return a
}

// findPassingTiers returns those of p's tiers under which a request of one unit passes.
func (k *keyInspector) findPassingTiers(p predictedState) []tier {
	return slices.DeleteFunc(slices.Clone(p.tiers), func(t tier) bool { return !k.wouldAllow(p, t) })
}

// predictLimit returns the limit in p under a tier, without grants.
func (k *keyInspector) predictLimit(p predictedState, t tier) limitSpec {
	s := p.policyLimit.withBillingDay(k.override)
	s.first = cmp.Or(t.first, s.first)
	s.second = cmp.Or(t.second, s.second)
	return s.withLayers(slices.Concat(p.layers, k.outerLayers))
}

func (k *keyInspector) wouldAllow(p predictedState, t tier) bool {
	if k.Policy == "" {
		return p.reset
	}
	deciding := findDecidingLayer(slices.Concat(p.layers, k.outerLayers))
	next := k.predictLimit(p, t)
	switch {
	case isExemption(deciding):
		return true
	case isBlock(deciding), p.banned:
		return false
	case p.reset:
		return next.limit() > 0
	case next.algorithm != k.spec.algorithm, next.windowNs() != k.spec.windowNs():
		return next.algorithm == "calendar-window" && k.maxRestoredQuotaUsage() < scaleLimit(next.limit(), p.scale)
	case next.isBucket() && t.first == "" && algorithmByType[k.Type] == next.algorithm && !p.refundsCapacity:
		return k.wouldResizedBucketAllow(next, p.scale)
	}
	limit := next.limit() + k.Granted
	return usageAgainstLimit(k.stored, limit) < scaleLimit(limit, p.scale)
}

// maxRestoredQuotaUsage returns the most that the key has used if it returns to a calendar quota. Overage that it has run up
// meanwhile comes on top of its saved count.
func (k *keyInspector) maxRestoredQuotaUsage() int64 {
	used, saved := k.stored.number("used"), k.stored.number("saved")
	if saved == 0 || used == saved {
		return used
	}
	return max(used, saved+max(k.stored.number("overage"), -k.stored.number("remaining"), 0))
}

// findDecidingLayer returns the first layer that is a block, an exemption or a whole limit, or nil.
func findDecidingLayer(layers []fields) fields {
	for _, layer := range layers {
		if !isRaise(layer) && !isBillingDayOnly(layer) {
			return layer
		}
	}
	return nil
}

// wouldResizedBucketAllow is wouldAllow for a bucket without tiers, which keeps the fraction that it has used. An empty one
// thus stays empty, but a higher rate is a remedy if it brings a token within a second.
func (k *keyInspector) wouldResizedBucketAllow(next limitSpec, scale int64) bool {
	used := float64(k.stored.number("used")) * float64(next.limit()) / float64(k.stored.number("limit"))
	free := float64(scaleLimit(next.limit(), scale)) - used
	if refill := next.withScaledRate(scale).ratePerSecond(); refill > k.spec.withScaledRate(k.scale).ratePerSecond() {
		free += refill
	}
	return free >= 1
}

// ratePerSecond is how fast a bucket refills.
func (s limitSpec) ratePerSecond() float64 {
	count, ms := s.rate()
	return float64(count) * 1000 / float64(ms)
}
