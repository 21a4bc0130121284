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

// assignCounterNames sets the Counter of each rule with an inline limit. nodes are the rules in the file.
//
// A name is the identity, so everything else of a named rule can be edited. A rule without one is identified by
// its Scope and what it counts, so exclusions, networks, header values and further paths can be edited too.
// Rules that this does not tell apart, such as a burst limit and a quota, are numbered by falling period, which
// survives new numbers and a new order, but not every new rule.
//
// The results are part of stored keys: they must not change for a file that a release has loaded.
func (f *requestsParser) assignCounterNames(nodes []*yaml.Node) {
	first := map[string]string{} // the shape of the first rule with each name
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
		if policy.CheckName([]byte(name)) != nil { // the default, an algorithm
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
				f.warnAt(nodes[i], "this rule has the algorithm, key, methods, and first host, path and header name of the one on line %d, so adding or removing such a rule can reset counters: add \"name: %s\" here and \"name: %s\" there, which keeps them", nodes[alike[name][0]].Line, own, name)
			}
		}
	}
}

// compareByPeriod orders two inline limits of one algorithm.
func compareByPeriod(a, b *Request) int {
	p, _ := parseInlinePolicy([]byte(a.Policy))
	q, _ := parseInlinePolicy([]byte(b.Policy))
	return cmp.Compare(p.Window(0), q.Window(0))
}

// nameWithSuffix appends to a name, which it shortens if necessary.
func nameWithSuffix(name, suffix string) string {
	return name[:min(len(name), policy.MaxName-1-len(suffix))] + "-" + suffix
}

// parseInlinePolicy reads a limit as in LIMIT. ok is false for the name of a policy.
func parseInlinePolicy(spec []byte) (p policy.Policy, ok bool) {
	ok = policy.IsInline(spec) && policy.ParseInline(spec, &p) == nil
	return p, ok
}

// escapeNewerRunes makes the output of %q independent of the Go version. %q escapes unassigned runes, and released
// counters were named with Go 1.26, which has Unicode 15.0.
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
