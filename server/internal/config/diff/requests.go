package diff

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/rules"
)

func (l *changeList) compareRequests(before, after []rules.Request) {
	old, now := l.describeRules(before), l.describeRules(after)
	if l.budget.Err() != nil {
		return
	}
	for _, identity := range identityFuncs {
		pairRules(old, now, identity)
	}
	had, has := counterNames(old), counterNames(now)
	for _, r := range now {
		var e consequenceList
		c := Change{Kind: "rules", Name: r.displayName()}
		switch {
		case r.partner == nil:
			c.Action, c.After = added, r.summaryLine()
			if had[r.Counter] {
				e.addNote("the rule inherits the counters, overrides and blocks of " + r.Counter)
			}
		case r.partner.canonical == r.canonical:
			continue
		default:
			c.Action = changed
			c.Before, c.After = r.partner.differingParts(r)
			e.addCounterChanges(r.partner, r, had, has)
			e.addEnforcementChanges(r.partner, r)
		}
		l.add(e.attachTo(c))
	}
	for _, r := range old {
		if r.partner != nil {
			continue
		}
		var e consequenceList
		e.requireConfirmation("the rule limits nothing any more")
		if r.Counter == "" {
			e.addNote("counters, overrides and blocks stay with its policy")
		} else {
			e.addNote(describeAbandonedCounter(r.Counter, has))
		}
		l.add(e.attachTo(Change{Kind: "rules", Name: r.displayName(), Action: removed, Before: r.summaryLine()}))
	}
}

// describeRules converts the rules to their text form. It returns nil if the memory budget is exceeded.
func (l *changeList) describeRules(all []rules.Request) []*rule {
	described := make([]*rule, len(all))
	for i := range all {
		r, size := describeRule(&all[i]), 0
		for part := range numParts {
			size += len(r.display[part]) + 2*len(r.canonical[part]) // the canonical text counts twice, because pairRules copies it
		}
		if !l.budget.Charge(int64(size)) {
			return nil
		}
		described[i] = r
	}
	return described
}

// counterNames returns the names under which rules store an inline limit.
func counterNames(all []*rule) map[string]bool {
	names := map[string]bool{}
	for _, r := range all {
		names[r.Counter] = r.Counter != ""
	}
	return names
}

// identityFuncs match old rules to new rules, most reliable first: two rules are paired if a function returns the
// same non-empty string for both. Pairing only affects how a change is reported. Whether counters survive depends
// on their keys.
var identityFuncs = []func(r *rule) string{
	func(r *rule) string { return strings.Join(r.canonical[:], "\n") },
	func(r *rule) string { return strings.Join(r.canonical[:partCounter], "\n") }, // ignores the counter name, whose numeric suffix can change because of another rule
	func(r *rule) string { return r.Counter },
	func(r *rule) string { return identityIfNamed(r, r.canonical[partMatch]+"\n"+r.canonical[partKey]) },
	func(r *rule) string { return identityIfNamed(r, r.canonical[partMatch]) },
	func(r *rule) string { return identityIfNamed(r, "") },
	func(r *rule) string {
		return r.canonical[partMatch] + "\n" + r.canonical[partKey] + "\n" + r.canonical[partLimit]
	},
	func(r *rule) string { return identityIfUnnamed(r, r.canonical[partMatch]+"\n"+r.canonical[partKey]) },
	func(r *rule) string { return identityIfUnnamed(r, r.canonical[partMatch]+"\n"+r.canonical[partLimit]) },
	func(r *rule) string {
		return identityIfUnnamed(r, r.Host+r.Path+"\n"+r.canonical[partKey]+"\n"+r.canonical[partLimit])
	},
}

func identityIfNamed(r *rule, identity string) string {
	if !r.named {
		return ""
	}
	return r.Name + "\n" + identity
}

func identityIfUnnamed(r *rule, identity string) string {
	if r.named {
		return ""
	}
	return identity
}

// pairRules pairs the still unpaired old and new rules that have the same identity, in file order.
func pairRules(old, now []*rule, identity func(*rule) string) {
	unpaired := map[string][]*rule{}
	for _, r := range old {
		if r.partner == nil {
			id := identity(r)
			unpaired[id] = append(unpaired[id], r)
		}
	}
	delete(unpaired, "")
	for _, r := range now {
		if r.partner != nil {
			continue
		}
		if id := identity(r); len(unpaired[id]) > 0 {
			r.partner, unpaired[id] = unpaired[id][0], unpaired[id][1:]
			r.partner.partner = r
		}
	}
}

// describeAbandonedCounter says what happens to the overrides and blocks stored under a counter name that a rule no
// longer uses. has is the set of counter names in the new configuration.
func describeAbandonedCounter(counter string, has map[string]bool) string {
	if has[counter] {
		return "another rule inherits the overrides and blocks of " + counter
	}
	return "the overrides and blocks of " + counter + " stay, but apply to nothing"
}

// addCounterChanges describes the effect of a rule change on the rule's counters. A counter's key is the rule's
// Counter or policy name, followed by the parts of Key or NoKey. The sets had and has hold the counter names in the
// old and new configurations.
func (e *consequenceList) addCounterChanges(old, r *rule, had, has map[string]bool) {
	differs := func(part int) bool { return old.canonical[part] != r.canonical[part] }
	switch {
	case old.Counter != r.Counter || (r.Counter == "" && old.policyChoiceText() != r.policyChoiceText() && old.usesSinglePolicy() && r.usesSinglePolicy()):
		switch {
		case r.Counter == "":
			e.requireConfirmation("counters start from zero, unless the new policy already counts the same keys")
		case had[r.Counter]:
			e.requireConfirmation("the rule loses its counters, and inherits the counters of " + r.Counter)
		default:
			e.requireConfirmation("counters start from zero")
		}
		if old.Counter == "" {
			e.addNote("overrides and blocks stay with the old policy")
		} else {
			e.addNote(describeAbandonedCounter(old.Counter, has))
		}
		return
	case differs(partKey):
		e.requireConfirmation("counters start from zero under the new key, and overrides and blocks of the old keys no longer apply, except those of addresses and networks")
		return
	}
	if r.Counter == "" && old.policyChoiceText() != r.policyChoiceText() {
		e.requireConfirmation("callers that get another policy start from zero, and their overrides and blocks stay with the old one")
	}
	if differs(partMatch) && !maps.Equal(old.paramPositions(), r.paramPositions()) {
		e.requireConfirmation("counters start from zero where a path now gives the key's parameter another value")
	}
	if old.usesFallbackKey() && r.usesFallbackKey() && differs(partNoKey) {
		e.requireConfirmation("the counters of requests without the key start from zero")
	} else if differs(partPrefix) && (hasAddress(r.Key) || (old.usesFallbackKey() && r.usesFallbackKey())) {
		family := ""
		if old.Prefix.IPv4 == r.Prefix.IPv4 {
			family = "IPv6 "
		} else if old.Prefix.IPv6 == r.Prefix.IPv6 {
			family = "IPv4 "
		}
		e.requireConfirmation("the counters of " + family + "addresses start from zero")
	}
	if len(e.toConfirm) > 0 {
		return
	}
	if p, ok := parseInlineLimit([]byte(r.Policy)); ok && differs(partLimit) {
		was, _ := parseInlineLimit([]byte(old.Policy))
		e.addLimitChange(&was, &p)
	} else {
		e.addNote("counters, overrides and blocks stay")
	}
}

// paramPositions returns the set of positions (segment number or regexp) at which the rule's paths capture the
// parameters used in its key.
func (r *rule) paramPositions() map[string]bool {
	places := map[string]bool{}
	for _, path := range r.Selector.Match.Paths {
		for _, p := range path.Params {
			if p.Segment > 0 {
				places[p.Name+" "+strconv.Itoa(p.Segment)] = true
			} else {
				places[p.Name+" "+p.Regexp.String()] = true
			}
		}
	}
	return places
}

func (r *rule) usesSinglePolicy() bool { return r.policyChoiceText() == withoutTier(r.Policy) }

// addEnforcementChanges adds the consequences of changing which requests a rule limits, or its cost, shadow mode or
// failure mode.
func (e *consequenceList) addEnforcementChanges(old, r *rule) {
	differs := func(part int) bool { return old.canonical[part] != r.canonical[part] }
	switch {
	case !differs(partMatch) && !differs(partExcept):
	case r.excludesAll() && !old.excludesAll():
		e.requireConfirmation("the rule excludes all that it matches, so it limits nothing any more")
	default:
		e.addNote("it limits only the requests that it now matches and does not exclude")
	}
	switch {
	case !differs(partNoKey) || !r.mayLackKey():
	case r.Pass:
		e.addNote("requests without the key are not limited")
	case r.Refuse:
		e.addNote("requests without the key are denied")
	case !old.usesFallbackKey():
		e.addNote("requests without the key are counted by " + r.noKeyText())
	}
	if differs(partCost) {
		e.addNote("the new cost applies from the next request on")
	}
	e.addShadowChange(old.Shadow, r.Shadow)
	e.addFailModeChange(old.Fail, r.Fail, "the policy's failure mode or --fail")
}

func (r *rule) excludesAll() bool {
	return slices.ContainsFunc(r.Selector.Except, func(c httpmatch.Condition) bool { return c.Covers(&r.Selector.Match) })
}
