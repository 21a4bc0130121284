package operate

import (
	"cmp"
	"context"
	"slices"

	"github.com/stint-dev/stint/server/resp"
)

// An action is a remedy if a denied key passes after it. The server has no dry run of a change, so that is worked out
// here. Where the replies do not tell, as under a bucket in place of a window, an action is no remedy.

// prospect is the state of a key after an action.
type prospect struct {
	own    spec     // the policy's limit
	tiers  []tier   // that the key's next check may name
	scale  int64    // percent; 0: none
	layers []fields // of the override that applies now, the first on top
	banned bool
	reset  bool // the usage is forgotten
	widens bool // a spent bucket gets the added capacity: see widen
}

// currentProspect is the state of the key if nothing is done.
func (k *look) currentProspect() prospect {
	return prospect{own: k.own, tiers: k.findCandidateTiers(), scale: k.scale, layers: layersOf(k.override), banned: k.bannedMs(k.override) > 0}
}

// unblockedProspect is the state without the blocks and the ban.
func (k *look) unblockedProspect(reset bool) prospect {
	p := k.currentProspect()
	if k.blocked || k.ownsBlock() {
		p.layers = slices.DeleteFunc(p.layers, isBlock)
	}
	p.banned = false
	p.reset = reset
	return p
}

// raisedProspect is the state after a raise such as x10, which also ends a ban.
func (k *look) raisedProspect(word string) prospect {
	p := k.currentProspect()
	p.layers = slices.Insert(p.layers, 0, fields{"override": resp.Reply{Text: word}})
	p.banned = false
	p.widens = isEmptyBucket(k.stored)
	return p
}

// readOuterLayers reads the overrides of the networks around the one that applies, which INSPECT leaves out.
func (k *look) readOuterLayers(ctx context.Context, s Server) error {
	if k.Allowed || k.under == "" || !k.from.IsValid() || k.legacy {
		return nil
	}
	for inner := network(k.rest(k.under)); inner.Bits() != 0; {
		outer := k.from
		if inner.IsValid() {
			outer, _ = inner.Addr().Prefix(inner.Bits() - 1)
		}
		states, err := inspect(ctx, s, []string{k.name + ":" + spell(outer)})
		if err != nil || states[0].text("override") == "" {
			return err
		}
		k.outerLayers = append(k.outerLayers, layersOf(states[0])...)
		inner = cmp.Or(network(k.rest(states[0].text("override_key"))), outer)
		if !within(outer, inner) { // an IPv4 network that covers an IPv6 address
			return nil
		}
	}
	return nil
}

// judgeAction marks an action as a remedy if the key is denied now and passes in p. If that depends on a tier which
// stint cannot know, the effect says so.
func (k *look) judgeAction(a Action, p prospect) Action {
	passing := k.findPassingTiers(p)
	a.Remedy = !k.Allowed && len(passing) > 0
	if a.Remedy && len(passing) < len(p.tiers) {
		a.Effect += " The key then passes under " + describeTiers(passing) + "."
	}
	return a
}

// findPassingTiers returns those of p's tiers under which a request of one unit passes.
func (k *look) findPassingTiers(p prospect) []tier {
	return slices.DeleteFunc(slices.Clone(p.tiers), func(t tier) bool { return !k.passesUnder(p, t) })
}

// predictLimit returns the limit in p under a tier, without grants.
func (k *look) predictLimit(p prospect, t tier) spec {
	s := p.own.billedBy(k.override)
	s.first = cmp.Or(t.first, s.first)
	s.second = cmp.Or(t.second, s.second)
	return s.under(slices.Concat(p.layers, k.outerLayers))
}

func (k *look) passesUnder(p prospect, t tier) bool {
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
	case next.algorithm != k.spec.algorithm, next.window() != k.spec.window():
		return next.algorithm == "calendar-window" && k.boundUsageOnReturn() < scaled(next.limit(), p.scale)
	case next.bucket() && t.first == "" && kinds[k.Type] == next.algorithm && !p.widens:
		return k.passesByFraction(next, p.scale)
	}
	limit := next.limit() + k.Granted
	return chargedUnder(k.stored, limit) < scaled(limit, p.scale)
}

// boundUsageOnReturn returns the most that the key has used if it returns to a calendar quota. Overage that it has run up
// meanwhile comes on top of its saved count.
func (k *look) boundUsageOnReturn() int64 {
	used, saved := k.stored.number("used"), k.stored.number("saved")
	if saved == 0 || used == saved {
		return used
	}
	return max(used, saved+max(k.stored.number("overage"), -k.stored.number("remaining"), 0))
}

// findDecidingLayer returns the first layer that is a block, an exemption or a whole limit, or nil.
func findDecidingLayer(layers []fields) fields {
	for _, layer := range layers {
		if !isRaise(layer) && !onlyDay(layer) {
			return layer
		}
	}
	return nil
}

// passesByFraction is passesUnder for a bucket without tiers, which keeps the fraction that it has used. An empty one
// thus stays empty, but a higher rate is a remedy if it brings a token within a second.
func (k *look) passesByFraction(next spec, scale int64) bool {
	used := float64(k.stored.number("used")) * float64(next.limit()) / float64(k.stored.number("limit"))
	free := float64(scaled(next.limit(), scale)) - used
	if refill := next.slowed(scale).ratePerSecond(); refill > k.spec.slowed(k.scale).ratePerSecond() {
		free += refill
	}
	return free >= 1
}

// ratePerSecond is how fast a bucket refills.
func (s spec) ratePerSecond() float64 {
	count, ms := s.rate()
	return float64(count) * 1000 / float64(ms)
}
