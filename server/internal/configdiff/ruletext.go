package configdiff

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// The parts of a rule, in the order in which they are shown.
const (
	partName = iota
	partMatch
	partExcept
	partKey
	partNoKey
	partPrefix
	partLimit
	partCost
	partFail
	partShadow
	partCounter
	parts
)

// rule is an HTTP rule as text.
type rule struct {
	*rules.Request
	shown, meant [parts]string // meant is the same for all spellings of a part
	named        bool          // it has a name other than its default
	partner      *rule         // the same rule in the other configuration
}

// plainRule has the parts that a rule can leave out.
var plainRule = describe(&rules.Request{Key: []rules.Part{{From: "ip"}}, Cost: 1})

func describe(q *rules.Request) *rule {
	r := &rule{Request: q}
	usual, _, _ := strings.Cut(q.Policy, ":")
	limit, limitMeant := "policy "+q.Policy, ""
	if p, ok := inline([]byte(q.Policy)); ok {
		limit, limitMeant = "limit "+words(&p), meaning(p)
	}
	r.named = q.Name != withoutTier(usual)
	if header, plans := r.plans(); header != "" {
		var list []string
		for _, value := range slices.Sorted(maps.Keys(plans)) {
			list = append(list, strconv.Quote(value)+": "+plans[value])
			// With a name, callers are told that in place of the policy's.
			_, told := q.PolicyFor(http.Header{header: {value}})
			r.named = told == q.Name && (r.named || withoutTier(plans[value]) != q.Name)
		}
		limit = fmt.Sprintf("policy by %s {%s} default %s", header, strings.Join(list, ", "), q.Policy)
	}
	r.shown = [parts]string{
		partName:    "no name",
		partMatch:   "match " + condition(&q.Selector.Match, false, glob),
		partExcept:  "except " + exclusions(q, glob),
		partKey:     "key " + keyText(q.Key),
		partNoKey:   "no-key " + r.noKey(),
		partPrefix:  fmt.Sprintf("prefix ipv4 %d ipv6 %d", cmp.Or(r.prefix().IPv4, 32), cmp.Or(r.prefix().IPv6, 64)),
		partLimit:   limit,
		partCost:    "cost " + strconv.FormatInt(q.Cost, 10),
		partFail:    "fail " + q.Fail.String(),
		partShadow:  "shadow " + strconv.FormatBool(q.Shadow),
		partCounter: "counter " + cmp.Or(q.Counter, "of the policy"),
	}
	if r.named {
		r.shown[partName] = "name " + q.Name
	}
	if q.CostFrom != "" {
		r.shown[partCost] = "cost header:" + http.CanonicalHeaderKey(q.CostFrom)
	}
	r.meant = r.shown
	r.meant[partMatch] = "match " + condition(&q.Selector.Match, false, expression)
	r.meant[partExcept] = "except " + exclusions(q, expression)
	r.meant[partLimit] = cmp.Or(limitMeant, limit)
	return r
}

// plans is Request.Plans without those that choose the default.
func (r *rule) plans() (header string, policies map[string]string) {
	header, policies = r.Plans()
	policies = maps.Clone(policies)
	maps.DeleteFunc(policies, func(_, name string) bool { return name == r.Policy })
	if len(policies) == 0 {
		return "", nil
	}
	return header, policies
}

// counting is the same for rules that count each request under the same policy, whatever its tier.
func (r *rule) counting() string {
	header, policies := r.Plans()
	usual := withoutTier(r.Policy)
	text := usual
	for _, value := range slices.Sorted(maps.Keys(policies)) {
		if name := withoutTier(policies[value]); name != usual {
			text += fmt.Sprintf(" %s %q %s", header, value, name)
		}
	}
	return text
}

// mayLackKey reports whether no-key has any effect.
func (r *rule) mayLackKey() bool {
	return slices.ContainsFunc(r.Key, func(p rules.Part) bool { return p.Name != "" })
}

// countsKeyless reports whether some requests are counted by NoKey.
func (r *rule) countsKeyless() bool { return r.mayLackKey() && !r.Pass && !r.Refuse }

func (r *rule) noKey() string {
	switch {
	case !r.mayLackKey():
		return "ip"
	case r.Pass:
		return "pass"
	case r.Refuse:
		return "refuse"
	}
	return keyText(r.NoKey)
}

// prefix returns the rule's Prefix, if it counts by an address.
func (r *rule) prefix() caller.Prefix {
	if hasAddress(r.Key) || (r.countsKeyless() && hasAddress(r.NoKey)) {
		return r.Prefix
	}
	return caller.Prefix{}
}

func hasAddress(key []rules.Part) bool {
	return slices.ContainsFunc(key, func(p rules.Part) bool { return p.From == "ip" || (p.From == "header" && rulekey.NamesAddress(p.Name)) })
}

func keyText(key []rules.Part) string {
	all := make([]string, len(key))
	for i, p := range key {
		all[i] = p.String()
	}
	return strings.Join(all, ",")
}

// glob shows a pattern as it was written, but for its case.
func glob(p httpmatch.Pattern) string { return printable(p.Glob) }

// expression is the same for /users/{id} and /users/:id.
func expression(p httpmatch.Pattern) string {
	if p.Regexp != nil {
		return "~" + strconv.Quote(p.Regexp.String())
	}
	return strconv.Quote(p.Glob)
}

func exclusions(q *rules.Request, spell func(httpmatch.Pattern) string) string {
	return cmp.Or(set(q.Selector.Except, " or ", func(c httpmatch.Condition) string { return condition(&c, true, spell) }), "nothing")
}

// condition spells a match, or with exact an exclusion, in which the case of a header's value matters.
func condition(c *httpmatch.Condition, exact bool, spell func(httpmatch.Pattern) string) string {
	var all []string
	add := func(word, list string) {
		if list != "" {
			all = append(all, word+"="+list)
		}
	}
	add("method", set(c.Methods, ",", printable))
	add("host", set(c.Hosts, ",", spell))
	if len(c.Paths) > 0 && c.Paths[0].Params != nil { // the first path that fits has the key's value
		var paths []string
		for _, p := range c.Paths {
			text := spell(p.Pattern)
			for _, param := range p.Params {
				text += spell(httpmatch.Pattern{Regexp: param.Regexp})
			}
			paths = append(paths, text)
		}
		add("path", strings.Join(paths, ","))
	} else {
		add("path", set(c.Paths, ",", func(p httpmatch.Path) string { return spell(p.Pattern) }))
	}
	add("header", set(c.Headers, ";", func(h httpmatch.Header) string {
		return strings.TrimSuffix(h.Name+":"+set(h.Values, ",", func(p httpmatch.Pattern) string {
			if !exact {
				p.Glob = strings.ToLower(p.Glob)
			}
			return spell(p)
		}), ":")
	}))
	add("ip", set(c.Networks, ",", func(n netip.Prefix) string { return string(policy.AppendNetwork(nil, n)) }))
	return cmp.Or(strings.Join(all, " "), "everything")
}

// set spells a list whose order and repetitions mean nothing.
func set[T any](list []T, separator string, spell func(T) string) string {
	all := make([]string, len(list))
	for i, element := range list {
		all[i] = spell(element)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), separator)
}

// line shows the whole rule, without its name and its defaults.
func (r *rule) line() string {
	var all []string
	for part := partMatch; part < partCounter; part++ {
		if r.meant[part] != plainRule.meant[part] {
			all = append(all, r.shown[part])
		}
	}
	return strings.Join(all, "; ")
}

// difference shows the parts in which r and next differ.
func (r *rule) difference(next *rule) (before, after string) {
	var a, b []string
	for part := range parts {
		switch {
		case r.meant[part] == next.meant[part]:
		case r.shown[part] == next.shown[part]: // such as \d and \D
			a, b = append(a, r.meant[part]), append(b, next.meant[part])
		default:
			a, b = append(a, r.shown[part]), append(b, next.shown[part])
		}
	}
	return strings.Join(a, "; "), strings.Join(b, "; ")
}

// title is how operators know the rule: by its name, or else that of its counters or its policy.
func (r *rule) title() string {
	if r.named {
		return r.Name
	}
	return cmp.Or(r.Counter, r.Name)
}
