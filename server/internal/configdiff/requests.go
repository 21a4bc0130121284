package configdiff

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/rules"
)

func (l *changeList) compareRequests(before, after []rules.Request) {
	old, now := l.describeAll(before), l.describeAll(after)
	if l.budget.Err() != nil {
		return
	}
	for _, identity := range identities {
		pair(old, now, identity)
	}
	had, has := counters(old), counters(now)
	for _, r := range now {
		var e effects
		c := Change{Kind: "rules", Name: r.title()}
		switch {
		case r.partner == nil:
			c.Action, c.After = added, r.line()
			if had[r.Counter] {
				e.note("it takes over the counters, overrides and blocks of " + r.Counter)
			}
		case r.partner.meant == r.meant:
			continue
		default:
			c.Action = changed
			c.Before, c.After = r.partner.difference(r)
			e.counters(r.partner, r, had, has)
			e.reach(r.partner, r)
		}
		l.add(e.of(c))
	}
	for _, r := range old {
		if r.partner != nil {
			continue
		}
		var e effects
		e.confirm("the rule limits nothing any more")
		if r.Counter == "" {
			e.note("counters, overrides and blocks stay with its policy")
		} else {
			e.note(leftBehind(r.Counter, has))
		}
		l.add(e.of(Change{Kind: "rules", Name: r.title(), Action: removed, Before: r.line()}))
	}
}

// describeAll returns no rules once the budget is used up.
func (l *changeList) describeAll(all []rules.Request) []*rule {
	described := make([]*rule, len(all))
	for i := range all {
		r, size := describe(&all[i]), 0
		for part := range parts {
			size += len(r.shown[part]) + 2*len(r.meant[part]) // pair copies the latter
		}
		if !l.budget.Charge(int64(size)) {
			return nil
		}
		described[i] = r
	}
	return described
}

// counters returns the names under which rules store an inline limit.
func counters(all []*rule) map[string]bool {
	names := map[string]bool{}
	for _, r := range all {
		names[r.Counter] = r.Counter != ""
	}
	return names
}

// identities tell which rule has become which, the surest first. "" identifies no rule. The pairs only decide how a
// change is told: whether counters survive follows from their keys.
var identities = []func(r *rule) string{
	func(r *rule) string { return strings.Join(r.meant[:], "\n") },
	func(r *rule) string { return strings.Join(r.meant[:partCounter], "\n") }, // another rule has changed its rank
	func(r *rule) string { return r.Counter },
	func(r *rule) string { return ifNamed(r, r.meant[partMatch]+"\n"+r.meant[partKey]) },
	func(r *rule) string { return ifNamed(r, r.meant[partMatch]) },
	func(r *rule) string { return ifNamed(r, "") },
	func(r *rule) string { return r.meant[partMatch] + "\n" + r.meant[partKey] + "\n" + r.meant[partLimit] },
	func(r *rule) string { return ifUnnamed(r, r.meant[partMatch]+"\n"+r.meant[partKey]) },
	func(r *rule) string { return ifUnnamed(r, r.meant[partMatch]+"\n"+r.meant[partLimit]) },
	func(r *rule) string {
		return ifUnnamed(r, r.Host+r.Path+"\n"+r.meant[partKey]+"\n"+r.meant[partLimit])
	},
}

func ifNamed(r *rule, identity string) string {
	if !r.named {
		return ""
	}
	return r.Name + "\n" + identity
}

func ifUnnamed(r *rule, identity string) string {
	if r.named {
		return ""
	}
	return identity
}

// pair makes partners of the single rules that have the same identity, in the order of the files.
func pair(old, now []*rule, identity func(*rule) string) {
	single := map[string][]*rule{}
	for _, r := range old {
		if r.partner == nil {
			id := identity(r)
			single[id] = append(single[id], r)
		}
	}
	delete(single, "")
	for _, r := range now {
		if r.partner != nil {
			continue
		}
		if id := identity(r); len(single[id]) > 0 {
			r.partner, single[id] = single[id][0], single[id][1:]
			r.partner.partner = r
		}
	}
}

// leftBehind says what becomes of the state of an inline limit that its rule no longer has.
func leftBehind(counter string, has map[string]bool) string {
	if has[counter] {
		return "another rule takes over the overrides and blocks of " + counter
	}
	return "the overrides and blocks of " + counter + " stay, but apply to nothing"
}

// counters adds what happens to the usage of a changed rule. Its keys are the name of its Counter or its policy, and
// then the parts of Key or NoKey.
func (e *effects) counters(old, r *rule, had, has map[string]bool) {
	differs := func(part int) bool { return old.meant[part] != r.meant[part] }
	switch {
	case old.Counter != r.Counter || (r.Counter == "" && old.counting() != r.counting() && old.onePolicy() && r.onePolicy()):
		switch {
		case r.Counter == "":
			e.confirm("counters start from zero, unless the new policy already counts the same keys")
		case had[r.Counter]:
			e.confirm("it loses its counters, and takes over those of " + r.Counter)
		default:
			e.confirm("counters start from zero")
		}
		if old.Counter == "" {
			e.note("overrides and blocks stay with the old policy")
		} else {
			e.note(leftBehind(old.Counter, has))
		}
		return
	case differs(partKey):
		e.confirm("counters start from zero under the new key, and overrides and blocks of the old keys no longer apply, except those of addresses and networks")
		return
	}
	if r.Counter == "" && old.counting() != r.counting() {
		e.confirm("callers that get another policy start from zero, and their overrides and blocks stay with the old one")
	}
	if differs(partMatch) && !maps.Equal(old.paramPlaces(), r.paramPlaces()) {
		e.confirm("counters start from zero where a path now gives the key's parameter another value")
	}
	if old.countsKeyless() && r.countsKeyless() && differs(partNoKey) {
		e.confirm("the counters of requests without the key start from zero")
	} else if differs(partPrefix) && (hasAddress(r.Key) || (old.countsKeyless() && r.countsKeyless())) {
		family := ""
		if old.Prefix.IPv4 == r.Prefix.IPv4 {
			family = "IPv6 "
		} else if old.Prefix.IPv6 == r.Prefix.IPv6 {
			family = "IPv4 "
		}
		e.confirm("the counters of " + family + "addresses start from zero")
	}
	if len(e.grave) > 0 {
		return
	}
	if p, ok := inline([]byte(r.Policy)); ok && differs(partLimit) {
		was, _ := inline([]byte(old.Policy))
		e.limit(&was, &p)
	} else {
		e.note("counters, overrides and blocks stay")
	}
}

// paramPlaces returns where the rule's paths have the parameters of its key.
func (r *rule) paramPlaces() map[string]bool {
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

func (r *rule) onePolicy() bool { return r.counting() == withoutTier(r.Policy) }

// reach adds the consequences for which requests a changed rule limits, and how.
func (e *effects) reach(old, r *rule) {
	differs := func(part int) bool { return old.meant[part] != r.meant[part] }
	switch {
	case !differs(partMatch) && !differs(partExcept):
	case r.excludesAll() && !old.excludesAll():
		e.confirm("it excludes all that it matches, so it limits nothing any more")
	default:
		e.note("it limits only the requests that it now matches and does not exclude")
	}
	switch {
	case !differs(partNoKey) || !r.mayLackKey():
	case r.Pass:
		e.note("requests without the key are not limited")
	case r.Refuse:
		e.note("requests without the key are denied")
	case !old.countsKeyless():
		e.note("requests without the key are counted by " + r.noKey())
	}
	if differs(partCost) {
		e.note("the new cost applies from the next request on")
	}
	e.shadow(old.Shadow, r.Shadow)
	e.fail(old.Fail, r.Fail, "the policy's failure mode or --fail")
}

func (r *rule) excludesAll() bool {
	return slices.ContainsFunc(r.Selector.Except, func(c httpmatch.Condition) bool { return c.Covers(&r.Selector.Match) })
}
