package diff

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
	"github.com/stint-dev/stint/server/rules"
)

// The parts of a rule, in display order.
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
	numParts
)

// rule is an HTTP rule as text.
type rule struct {
	*rules.Request
	display, canonical [numParts]string // the text of each part; canonical is equal for all equivalent notations
	named              bool             // the rule has a non-default name
	partner            *rule            // the same rule in the other configuration
}

// defaultRule holds the default value of each optional part of a rule.
var defaultRule = describeRule(&rules.Request{Key: []rules.Part{{From: "ip"}}, Cost: 1})

func describeRule(q *rules.Request) *rule {
	r := &rule{Request: q}
	defaultName, _, _ := strings.Cut(q.Policy, ":")
	limit, canonicalLimit := "policy "+q.Policy, ""
	if p, ok := parseInlineLimit([]byte(q.Policy)); ok {
		limit, canonicalLimit = "limit "+policyText(&p), canonicalPolicyText(p)
	}
	r.named = q.Name != withoutTier(defaultName)
	if header, plans := r.nonDefaultPlans(); header != "" {
		var list []string
		for _, value := range slices.Sorted(maps.Keys(plans)) {
			list = append(list, strconv.Quote(value)+": "+plans[value])
			// If the rule has an explicit name, PolicyFor returns that name instead of the policy name.
			_, advertised := q.PolicyFor(http.Header{header: {value}})
			r.named = advertised == q.Name && (r.named || withoutTier(plans[value]) != q.Name)
		}
		limit = fmt.Sprintf("policy by %s {%s} default %s", header, strings.Join(list, ", "), q.Policy)
	}
	r.display = [numParts]string{
		partName:    "no name",
		partMatch:   "match " + formatCondition(&q.Selector.Match, false, globText),
		partExcept:  "except " + formatExclusions(q, globText),
		partKey:     "key " + keyText(q.Key),
		partNoKey:   "no-key " + r.noKeyText(),
		partPrefix:  fmt.Sprintf("prefix ipv4 %d ipv6 %d", cmp.Or(r.effectiveIPPrefix().IPv4, 32), cmp.Or(r.effectiveIPPrefix().IPv6, 64)),
		partLimit:   limit,
		partCost:    "cost " + strconv.FormatInt(q.Cost, 10),
		partFail:    "fail " + q.Fail.String(),
		partShadow:  "shadow " + strconv.FormatBool(q.Shadow),
		partCounter: "counter " + cmp.Or(q.Counter, "of the policy"),
	}
	if r.named {
		r.display[partName] = "name " + q.Name
	}
	if q.CostFrom != "" {
		r.display[partCost] = "cost header:" + http.CanonicalHeaderKey(q.CostFrom)
	}
	r.canonical = r.display
	r.canonical[partMatch] = "match " + formatCondition(&q.Selector.Match, false, canonicalPatternText)
	r.canonical[partExcept] = "except " + formatExclusions(q, canonicalPatternText)
	r.canonical[partKey] = "key " + canonicalKeyText(q.Key)
	r.canonical[partLimit] = cmp.Or(canonicalLimit, limit)
	return r
}

// nonDefaultPlans returns Request.Plans without the header values that select the default policy.
func (r *rule) nonDefaultPlans() (header string, policies map[string]string) {
	header, policies = r.Plans()
	policies = maps.Clone(policies)
	maps.DeleteFunc(policies, func(_, name string) bool { return name == r.Policy })
	if len(policies) == 0 {
		return "", nil
	}
	return header, policies
}

// policyChoiceText describes which policy the rule selects for each request, ignoring tiers. The text is equal for
// rules that count every request under the same policy.
func (r *rule) policyChoiceText() string {
	header, policies := r.Plans()
	defaultName := withoutTier(r.Policy)
	text := defaultName
	for _, value := range slices.Sorted(maps.Keys(policies)) {
		if name := withoutTier(policies[value]); name != defaultName {
			text += fmt.Sprintf(" %s %q %s", header, value, name)
		}
	}
	return text
}

// mayLackKey reports whether a request can lack a part of the rule's key. Only then does the no-key setting apply.
func (r *rule) mayLackKey() bool {
	return slices.ContainsFunc(r.Key, func(p rules.Part) bool { return p.Name != "" })
}

// usesFallbackKey reports whether some requests are counted by NoKey.
func (r *rule) usesFallbackKey() bool { return r.mayLackKey() && !r.Pass && !r.Refuse }

func (r *rule) noKeyText() string {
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

// effectiveIPPrefix returns r.Prefix if the rule counts requests by IP address, and the zero value otherwise.
func (r *rule) effectiveIPPrefix() caller.Prefix {
	if hasAddress(r.Key) || (r.usesFallbackKey() && hasAddress(r.NoKey)) {
		return r.Prefix
	}
	return caller.Prefix{}
}

func hasAddress(key []rules.Part) bool {
	return slices.ContainsFunc(key, func(p rules.Part) bool {
		return p.From == "ip" || p.IsAddressHeader
	})
}

func keyText(key []rules.Part) string {
	all := make([]string, len(key))
	for i, p := range key {
		all[i] = p.String()
	}
	return strings.Join(all, ",")
}

// canonicalKeyText formats a key with "secret:" before every hashed part, whether or not the file says so.
func canonicalKeyText(key []rules.Part) string {
	key = slices.Clone(key)
	for i := range key {
		key[i].Secret = key[i].Hashed
	}
	return keyText(key)
}

// globText formats a pattern as it was written, except for letter case.
func globText(p httpmatch.Pattern) string { return quoteIfUnprintable(p.Glob) }

// canonicalPatternText formats a pattern so that equivalent notations, such as /users/{id} and /users/:id, are
// equal.
func canonicalPatternText(p httpmatch.Pattern) string {
	if p.Regexp != nil {
		return "~" + strconv.Quote(p.Regexp.String())
	}
	return strconv.Quote(p.Glob)
}

func formatExclusions(q *rules.Request, format func(httpmatch.Pattern) string) string {
	return cmp.Or(formatSet(q.Selector.Except, " or ", func(c httpmatch.Condition) string { return formatCondition(&c, true, format) }), "nothing")
}

// formatCondition formats a match or an exclusion. caseSensitive applies to header values, and is set for an
// exclusion.
func formatCondition(c *httpmatch.Condition, caseSensitive bool, format func(httpmatch.Pattern) string) string {
	var all []string
	add := func(word, list string) {
		if list != "" {
			all = append(all, word+"="+list)
		}
	}
	add("method", formatSet(withoutImpliedHead(c.Methods), ",", quoteIfUnprintable))
	add("host", formatSet(c.Hosts, ",", format))
	if len(c.Paths) > 0 && c.Paths[0].Params != nil { // order matters, because the first matching path supplies the key's value
		var paths []string
		for _, p := range c.Paths {
			text := format(p.Pattern)
			for _, param := range p.Params {
				text += format(httpmatch.Pattern{Regexp: param.Regexp})
			}
			paths = append(paths, text)
		}
		add("path", strings.Join(paths, ","))
	} else {
		add("path", formatSet(c.Paths, ",", func(p httpmatch.Path) string { return format(p.Pattern) }))
	}
	add("header", formatSet(c.Headers, ";", func(h httpmatch.Header) string {
		return strings.TrimSuffix(h.Name+":"+formatSet(h.Values, ",", func(p httpmatch.Pattern) string {
			if !caseSensitive {
				p.Glob = strings.ToLower(p.Glob)
			}
			return format(p)
		}), ":")
	}))
	add("ip", formatSet(c.Networks, ",", func(n netip.Prefix) string { return string(policy.AppendNetwork(nil, n)) }))
	return cmp.Or(strings.Join(all, " "), "everything")
}

// withoutImpliedHead drops HEAD from a list that has GET, which includes it.
func withoutImpliedHead(methods []string) []string {
	if !slices.Contains(methods, http.MethodGet) {
		return methods
	}
	return slices.DeleteFunc(slices.Clone(methods), func(method string) bool { return method == http.MethodHead })
}

// formatSet formats a list as a set: sorted and without duplicates.
func formatSet[T any](list []T, separator string, format func(T) string) string {
	all := make([]string, len(list))
	for i, element := range list {
		all[i] = format(element)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), separator)
}

// summaryLine formats the rule on one line, omitting its name and the parts that have default values.
func (r *rule) summaryLine() string {
	var all []string
	for part := partMatch; part < partCounter; part++ {
		if r.canonical[part] != defaultRule.canonical[part] {
			all = append(all, r.display[part])
		}
	}
	return strings.Join(all, "; ")
}

// differingParts shows the parts in which r and next differ.
func (r *rule) differingParts(next *rule) (before, after string) {
	var a, b []string
	for part := range numParts {
		switch {
		case r.canonical[part] == next.canonical[part]:
		case r.display[part] == next.display[part]: // the display text hides the difference, as between \d and \D
			a, b = append(a, r.canonical[part]), append(b, next.canonical[part])
		default:
			a, b = append(a, r.display[part]), append(b, next.display[part])
		}
	}
	return strings.Join(a, "; "), strings.Join(b, "; ")
}

// displayName returns the name shown to operators: the rule's explicit name, or else its counter name or policy
// name.
func (r *rule) displayName() string {
	if r.named {
		return r.Name
	}
	return cmp.Or(r.Counter, r.Name)
}
