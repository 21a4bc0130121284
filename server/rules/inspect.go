package rules

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// Plans returns the header that selects the rule's policy, and a map from header value to policy. Both are empty if
// Policy applies to all requests. Callers must not change the map.
func (r *Request) Plans() (header string, policies map[string]string) {
	if r.plans == nil {
		return "", nil
	}
	return r.plans.header, r.plans.policies
}

// Class is a class of Envoy requests that Samples visits.
type Class struct {
	Label        string // in the format of Origin.Match
	InOld, InNew bool   // the old or new rules have a descriptor for exactly this class, not just a more general one
	IsLeaf       bool   // neither rule set has descriptors for a further entry
}

// Samples generates sample requests for comparing the rules e and next. It calls visit once for each class of
// requests that either rule set distinguishes. Comparing e.Find and next.Find on the samples shows what changes,
// even for requests that move between a general and a more specific descriptor.
//
// Each domain is first visited without entries. visit must not retain or modify entries.
func (e *Envoy) Samples(next *Envoy, visit func(class Class, domain string, entries []EnvoyEntry)) {
	domains := slices.AppendSeq(slices.Collect(maps.Keys(e.domains)), maps.Keys(next.domains))
	slices.Sort(domains)
	for _, domain := range slices.Compact(domains) {
		var walk func(class Class, entries []EnvoyEntry, a, b *descriptorList)
		walk = func(class Class, entries []EnvoyEntry, a, b *descriptorList) {
			class.IsLeaf = a == nil && b == nil
			visit(class, domain, entries)
			if class.IsLeaf {
				return
			}
			a, b = cmp.Or(a, new(descriptorList)), cmp.Or(b, new(descriptorList))
			for _, c := range distinctEntriesToCompare(a, b) {
				sample := c.sampleRequestEntry()
				old, now := a.find(&sample), b.find(&sample)
				walk(class.narrow(c, old, now), append(entries, sample), old.children(), now.children())
			}
		}
		walk(Class{Label: domain, InOld: true, InNew: true}, nil, e.domains[domain], next.domains[domain])
	}
}

// narrow returns the class of the requests of c whose next entry is e. old and now are the descriptors that such an
// entry matches, or nil.
func (c Class) narrow(e entry, old, now *descriptor) Class {
	isCredential := (old != nil && old.secret) || (now != nil && now.secret) || caller.NamesCredential(e.key)
	return Class{
		Label: e.matchLabel(c.Label, isCredential),
		InOld: c.InOld && old != nil && old.entry == e,
		InNew: c.InNew && now != nil && now.entry == e,
	}
}

func (d *descriptor) children() *descriptorList {
	if d == nil {
		return nil
	}
	return d.below
}

// distinctEntriesToCompare returns the entries of both lists, without duplicates. It adds entries that neither list
// names, but that may match different descriptors in a and b.
func distinctEntriesToCompare(a, b *descriptorList) (all []entry) {
	capacity := max(len(a.all), len(b.all))
	seen, all := make(map[entry]bool, capacity), make([]entry, 0, capacity)
	add := func(e entry) {
		if !seen[e] {
			seen[e], all = true, append(all, e)
		}
	}
	both := slices.Concat(b.all, a.all)
	for _, d := range both {
		add(d.entry)
	}
	for _, d := range both { // "key: plan_gold" also matches plan=gold, unless another descriptor matches first
		for i := 0; i < len(d.key) && d.parts == nil; i++ {
			if d.key[i] != '_' {
				continue
			}
			alias := entry{d.key[:i], d.joinKeyValue()[i+1:]}
			sample := alias.sampleRequestEntry()
			if p, q := a.find(&sample), b.find(&sample); p != nil && q != nil && (p.entry == d.entry) != (q.entry == d.entry) {
				add(alias)
			}
		}
	}
	wild := slices.ContainsFunc(both, func(d *descriptor) bool { return d.wildKey })
	for _, e := range reorderedPatternOverlaps(a.wildcardDescriptors(wild), b.wildcardDescriptors(wild)) {
		add(e)
	}
	return all
}

// wildcardDescriptors returns the descriptors with patterns, in order of precedence. If wild is set, it appends the
// descriptors that match any value, because a wildcard key can capture some of their requests.
func (list *descriptorList) wildcardDescriptors(wild bool) []*descriptor {
	all := slices.Clip(list.patterns)
	for _, d := range list.all {
		if wild && d.value == "" && !d.wildKey {
			all = append(all, &descriptor{entry: d.entry})
		}
	}
	return all
}

// maxOverlaps caps the result of reorderedPatternOverlaps, which can be quadratic in the number of patterns.
const maxOverlaps = 10_000

// reorderedPatternOverlaps finds pairs of patterns whose precedence differs between the old list a and the new list
// b, and returns their intersections. A pattern that is missing from a list ranks last in that list.
func reorderedPatternOverlaps(a, b []*descriptor) (all []entry) {
	place := make(map[entry]int, len(a))
	for i, p := range a {
		place[p.entry] = i
	}
	passed := make([]bool, len(a))
	first := 0 // the lowest index i for which passed[i] may be false
	for _, q := range b {
		end, kept := place[q.entry]
		if kept {
			passed[end] = true
		} else {
			end = len(a)
		}
		for first < end && passed[first] {
			first++
		}
		for i := first; i < end && len(all) < maxOverlaps; i++ {
			if passed[i] {
				continue
			}
			if both, ok := intersectDescriptors(a[i], q); ok {
				all = append(all, both)
			}
		}
	}
	return all
}

// intersectDescriptors returns a pattern for the entries that match both p and q. ok is false if there are no such
// entries. It is also false if neither key has a wildcard and one descriptor matches any value, because the
// intersection is then just the other descriptor.
func intersectDescriptors(p, q *descriptor) (both entry, ok bool) {
	if !p.wildKey && !q.wildKey {
		if p.key != q.key || p.parts == nil || q.parts == nil {
			return both, false
		}
		value, ok := intersectPatterns(p.parts, q.parts)
		return entry{p.key, value}, ok
	}
	if !p.wildKey {
		p, q = q, p
	}
	if q.wildKey {
		joined, ok := intersectPatterns(p.parts, q.parts)
		return entry{key: joined}, ok
	}
	joined, ok := intersectPatterns(p.parts, strings.Split(q.key+"_"+cmp.Or(q.value, "*"), "*"))
	return entry{q.key, strings.TrimPrefix(joined, q.key+"_")}, ok
}

// intersectPatterns returns a pattern for strings that match both p and q, which are patterns split at each *. ok
// is false if no string matches both.
func intersectPatterns(p, q []string) (pattern string, ok bool) {
	begin, end := p[0], p[len(p)-1]
	if strings.HasPrefix(q[0], begin) {
		begin = q[0]
	}
	if strings.HasSuffix(q[len(q)-1], end) {
		end = q[len(q)-1]
	}
	if !strings.HasPrefix(begin, q[0]) || !strings.HasSuffix(end, q[len(q)-1]) {
		return "", false
	}
	return strings.Join(slices.Concat([]string{begin}, p[1:len(p)-1], q[1:len(q)-1], []string{end}), "*"), true
}

// sampleRequestEntry returns a request entry that matches e without matching any more specific descriptor.
func (e entry) sampleRequestEntry() EnvoyEntry {
	const anyText = "\x00"
	if star := strings.LastIndexByte(e.key, '*'); star >= 0 && e.value == "" { // the pattern applies to the joined "key_value"
		e = entry{e.key[:star+1], e.key[star:]}
	}
	return EnvoyEntry{[]byte(strings.ReplaceAll(e.key, "*", anyText)), []byte(strings.ReplaceAll(cmp.Or(e.value, "*"), "*", anyText))}
}
