package rules

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// maxNamed is the maximum number of removed rules or domains that one warning lists.
const maxNamed = 20

// logRemovedRules logs the rules and Envoy domains that the old document has and the new document lacks. Either
// document may be nil.
func (l *Live[T]) logRemovedRules(before, now *Parsed) {
	if before == nil {
		return
	}
	if now == nil {
		now = &Parsed{Envoy: new(Envoy), file: new(fileParser)}
	}
	if before.Envoy != nil {
		var gone []string
		for _, domain := range slices.Sorted(maps.Keys(before.Envoy.domains)) {
			if !now.Envoy.Has([]byte(domain)) {
				gone = append(gone, truncateLabel(domain))
			}
		}
		l.logNameList("Envoy domains are removed and limit nothing any more", "domains", gone)
	}
	l.logNameList("rules are removed and limit nothing any more", "rules", removedRuleNames(before.file.origins, now.file.origins, before.Envoy != nil))
}

func (l *Live[T]) logNameList(message, key string, names []string) {
	if len(names) == 0 {
		return
	}
	list := strings.Join(names[:min(len(names), maxNamed)], "; ")
	if more := len(names) - maxNamed; more > 0 {
		list += "; and " + strconv.Itoa(more) + " more"
	}
	l.log.Warn(message, "path", cmp.Or(l.path, string(l.kind)), "count", len(names), key, list)
}

// removedRuleNames returns the names of the old rules that are missing from the new rules. An Envoy limit is
// identified by its descriptor. A rule of --rules is identified by its name, and also by its match if several have
// that name.
func removedRuleNames(before, now []*Origin, envoy bool) (names []string) {
	shared := map[string]bool{}
	for _, all := range [][]*Origin{before, now} {
		seen := map[string]bool{}
		for _, o := range all {
			shared[o.Name] = shared[o.Name] || seen[o.Name]
			seen[o.Name] = true
		}
	}
	identify := func(o *Origin) string {
		switch {
		case envoy:
			return o.Match
		case shared[o.Name] && o.Match != "":
			return o.Name + " (" + o.Match + ")"
		}
		return o.Name
	}
	left := map[string]int{}
	for _, o := range now {
		left[identify(o)]++
	}
	for _, o := range before {
		id := identify(o)
		left[id]--
		if left[id] < 0 {
			names = append(names, id)
		}
	}
	return names
}
