package rules

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Plans returns the header that chooses the rule's policy, and the policies by its value. Both are empty if Policy is
// for all requests. Callers must not change the map.
func (r *Request) Plans() (header string, policies map[string]string) {
	if r.plans == nil {
		return "", nil
	}
	return r.plans.header, r.plans.policies
}

// Samples calls visit with a descriptor for each class of requests that e or next tells apart, so that Find on both
// shows what replacing one with the other does. That includes the requests that a descriptor takes from a wider one.
// class is spelled like Origin.Match. Each domain comes first without entries. visit must not keep or change entries.
func (e *Envoy) Samples(next *Envoy, visit func(class, domain string, entries []EnvoyEntry)) {
	domains := slices.AppendSeq(slices.Collect(maps.Keys(e.domains)), maps.Keys(next.domains))
	slices.Sort(domains)
	for _, domain := range slices.Compact(domains) {
		var walk func(class string, entries []EnvoyEntry, a, b *descriptorList)
		walk = func(class string, entries []EnvoyEntry, a, b *descriptorList) {
			visit(class, domain, entries)
			if a == nil && b == nil {
				return
			}
			a, b = cmp.Or(a, new(descriptorList)), cmp.Or(b, new(descriptorList))
			for _, c := range requestClasses(a, b) {
				sample := c.sampleRequestEntry()
				walk(c.matchLabel(class), append(entries, sample), a.find(&sample).children(), b.find(&sample).children())
			}
		}
		walk(domain, nil, e.domains[domain], next.domains[domain])
	}
}

func (d *descriptor) children() *descriptorList {
	if d == nil {
		return nil
	}
	return d.below
}

// requestClasses returns the entries of two lists, and those that pass from one descriptor to another without being either's.
func requestClasses(a, b *descriptorList) (all []entry) {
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
	for _, d := range both { // "key: plan_gold" has plan=gold, unless another descriptor does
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

// wildcardDescriptors returns the patterns by precedence. With wild, descriptors for any value follow, since a key with a star can
// have some of their requests.
func (list *descriptorList) wildcardDescriptors(wild bool) []*descriptor {
	all := slices.Clip(list.patterns)
	for _, d := range list.all {
		if wild && d.value == "" && !d.wildKey {
			all = append(all, &descriptor{entry: d.entry})
		}
	}
	return all
}

// maxOverlaps bounds the result of overlaps, which could have the square of the patterns.
const maxOverlaps = 10_000

// reorderedPatternOverlaps returns what each pattern of b has in common with those that preceded it in a, and no longer do.
func reorderedPatternOverlaps(a, b []*descriptor) (all []entry) {
	place := make(map[entry]int, len(a))
	for i, p := range a {
		place[p.entry] = i
	}
	passed := make([]bool, len(a))
	first := 0 // of those that are not passed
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

// intersectDescriptors returns a pattern for entries that match both p and q. ok is false if there are none, or if they are all of one's.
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

// intersectPatterns is overlap for the parts of two patterns.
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

// sampleRequestEntry returns an entry of a request that e matches, and no narrower descriptor does.
func (e entry) sampleRequestEntry() EnvoyEntry {
	const anyText = "\x00"
	if star := strings.LastIndexByte(e.key, '*'); star >= 0 && e.value == "" { // the pattern is for key_value
		e = entry{e.key[:star+1], e.key[star:]}
	}
	return EnvoyEntry{[]byte(strings.ReplaceAll(e.key, "*", anyText)), []byte(strings.ReplaceAll(cmp.Or(e.value, "*"), "*", anyText))}
}
