package rules

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/unicode/rangetable"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
)

// assignCounterNames sets the Counter of each rule with an inline limit. nodes are the YAML nodes of the rules.
//
// A named rule's counter name comes from its name, so it survives edits to other fields. An unnamed rule's counter
// name comes from its algorithm, Scope, key, cost header and prefix. It survives edits to exclusions, networks,
// header values and additional paths.
//
// Rules can end up with the same name, for example a burst limit and a quota. They are then numbered by descending
// period. The numbers survive changed limits and reordering, but may shift when a rule is added.
//
// The names are part of stored keys, so they must not change for any file that an earlier release accepts.
func (f *requestsParser) assignCounterNames(nodes []*yaml.Node) {
	first := map[string]string{} // for each name, the first rule's shape: a hash of its algorithm, scope, key, cost header and prefix
	alike := map[string][]int{}
	var names []string
	for i := range f.all {
		r := &f.all[i]
		p, inline := parseInlinePolicy([]byte(r.Policy))
		if !inline {
			continue
		}
		counts := fmt.Appendf(nil, "%s %q %q %q", p.Algorithm(), r.Scope, r.Key, r.CostFrom)
		if r.Prefix != (caller.Prefix{}) {
			counts = fmt.Appendf(counts, " /%d/%d", r.Prefix.IPv4, r.Prefix.IPv6)
		}
		shape := fmt.Sprintf("%.4x", sha256.Sum256(escapeNewerRunes(counts)))
		name := r.Name
		if policy.CheckName([]byte(name)) != nil { // an unnamed rule, whose Name defaults to its algorithm
			name = p.Algorithm() + "-" + shape
		} else {
			first[name] = cmp.Or(first[name], shape)
			if first[name] != shape {
				f.warnAt(nodes[i], "an earlier rule with an inline limit is named %s too, so reordering them resets their counters: write \"name: %s\" here, which keeps them", quote(name), nameWithSuffix(name, shape))
				name = nameWithSuffix(name, shape)
			}
		}
		alike[name] = append(alike[name], i)
		if len(alike[name]) == 1 {
			names = append(names, name)
		}
	}
	taken := map[string]bool{}
	for _, name := range names {
		slices.SortStableFunc(alike[name], func(a, b int) int { return compareByPeriod(&f.all[b], &f.all[a]) })
		for rank, i := range alike[name] {
			own := name
			for n := rank + 1; rank > 0 && (alike[own] != nil || taken[own]); n++ {
				own = nameWithSuffix(name, strconv.Itoa(n))
			}
			f.all[i].Counter, taken[own] = "@"+own, true
			if rank > 0 {
				f.warnAt(nodes[i], "this rule has the same algorithm, key, methods, and first host, path and header name as the rule on line %d, so adding or removing such a rule can reset counters: add \"name: %s\" here and \"name: %s\" there, which keeps them", nodes[alike[name][0]].Line, own, name)
			}
		}
	}
}

// compareByPeriod orders two rules by the window of their inline limits, which use the same algorithm.
func compareByPeriod(a, b *Request) int {
	p, _ := parseInlinePolicy([]byte(a.Policy))
	q, _ := parseInlinePolicy([]byte(b.Policy))
	return cmp.Compare(p.Window(0), q.Window(0))
}

// nameWithSuffix returns name-suffix, truncating name so that the result fits in policy.MaxName.
func nameWithSuffix(name, suffix string) string {
	return name[:min(len(name), policy.MaxName-1-len(suffix))] + "-" + suffix
}

// parseInlinePolicy parses an inline limit in the syntax of LIMIT. ok is false if spec is a policy name instead.
func parseInlinePolicy(spec []byte) (p policy.Policy, ok bool) {
	ok = policy.IsInline(spec) && policy.ParseInline(spec, &p) == nil
	return p, ok
}

// escapeNewerRunes escapes the runes that are unassigned in Unicode 15.0, so that counter names do not depend on
// the Go version. It reproduces the %q output of Go 1.26, with which released versions named their counters.
func escapeNewerRunes(quoted []byte) (escaped []byte) {
	assigned := rangetable.Assigned("15.0.0")
	for _, c := range string(quoted) {
		text := string(c)
		if !unicode.Is(assigned, c) {
			text = strings.Trim(strconv.QuoteRuneToASCII(c), "'")
		}
		escaped = append(escaped, text...)
	}
	return escaped
}
