package httpapi

import (
	"hash/maphash"
	"math"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/rules"
)

// Honest requests repeat cookies and address headers: a browser sends a cookie once for each path and domain that has
// set it, and each proxy may add an address header. The backend may read any of the values, so a rule charges all of
// them. A key with several repeated parts is charged for each combination of their values.

// maxKeysPerRule is the number of keys that one request may have under one rule.
const maxKeysPerRule = 4

// mayRepeat reports whether each value of a key part is charged.
func mayRepeat(p *rules.Part) bool { return p.From == "cookie" || p.IsAddressHeader }

// partValues holds the distinct values of a key part, without the empty one. It has room for one too many.
type partValues struct {
	all [maxKeysPerRule + 1]string
	n   int
}

// add adds a value unless it is empty or known, and reports whether there is room for more.
func (v *partValues) add(value string) bool {
	if value != "" && !slices.Contains(v.all[:v.n], value) {
		v.all[v.n] = value
		v.n++
	}
	return v.n < len(v.all)
}

// keyChoice selects one of the keys of a request that repeats parts of its key. The zero value selects the first key.
type keyChoice struct {
	index  uint8 // input: the key's number; its digits, in mixed radix, are the indexes of the parts' values
	others uint8 // output: the number of keys besides the first, from the parts that were read so far
}

// pick returns one of a part's values for the selected key. It must be called once for each part, in order. ok is false if the
// request has too many keys.
func (c *keyChoice) pick(v *partValues) (value string, ok bool) {
	if v.n <= 1 {
		return v.all[0], true
	}
	keys, values := c.others+1, uint8(v.n)
	value = v.all[c.index/keys%values]
	c.others = keys*values - 1
	return value, c.others < maxKeysPerRule
}

// pickCookie returns the value of a cookie for the selected key.
func (q *originalRequest) pickCookie(p *rules.Part, c *keyChoice) (value string, ok bool) {
	var v partValues
	q.EachCookie(p.Name, p.Hashed, v.add)
	return c.pick(&v)
}

var addressSeed = maphash.MakeSeed()

// pickAddress returns the value of an address header for the selected key. It splits lines at commas, because gateways
// may join them. It reads from the right, where the caller cannot write, so that the real address stands for all
// values that count as the same network.
//
// A trusted proxy is charged only if the header names nobody else, because all callers would share its counter. For
// the same reason, a line of a header like X-Forwarded-For, which lists every hop, is one value. Only a stored
// rule can have such a key.
func (q *originalRequest) pickAddress(rule *rules.Request, p *rules.Part, c *keyChoice) (value string, ok bool) {
	var v partValues
	var seen [len(v.all)]uint64 // hashes of the canonical values
	var proxy string
	listsHops := caller.ListsHops(p.Name)
	for _, line := range slices.Backward(q.Header[p.Name]) {
		for line != "" && v.n < len(v.all) {
			comma := -1
			if !listsHops {
				comma = strings.LastIndexByte(line, ',')
			}
			element := strings.Trim(line[comma+1:], " \t")
			line = line[:max(comma, 0)]
			if a, ok := caller.ParseAddress(element); ok && isInNetworks(a, q.proxies) {
				proxy = element
				continue
			}
			q.value = rule.Prefix.AppendValue(q.value[:0], p.Name, element)
			if hash := maphash.Bytes(addressSeed, q.value); !slices.Contains(seen[:v.n], hash) {
				seen[v.n] = hash
				v.add(element)
			}
		}
	}
	if v.n == 0 {
		return proxy, true
	}
	return c.pick(&v)
}

// appendRepeats appends a Match for each further key of the matches in all.
//
// ENFORCE fails if it has too many limits, and a gateway may then allow the request. So a rule whose keys do not fit
// denies the request. Rules in shadow mode come last, and only lose their further keys.
func (q *originalRequest) appendRepeats(all []Match) []Match {
	firsts, room := len(all), check.MaxEnforced
	for i := range all {
		if all[i].Limit.Policy != nil {
			room--
		}
	}
	for _, shadow := range [...]bool{false, true} {
		for i := range firsts {
			first := all[i]
			if first.choice.others == 0 {
				continue
			}
			inShadow := first.Rule.Shadow || q.hasShadowPolicy(first.Rule)
			if inShadow != shadow {
				continue
			}
			if int(first.choice.others) > room {
				if !shadow {
					key := first.Rule.Key
					part := slices.IndexFunc(key, func(p rules.Part) bool { return mayRepeat(&p) })
					all[i] = Match{Rule: first.Rule, Missing: &key[part], Ambiguous: true}
				}
				continue
			}
			room -= int(first.choice.others)
			for index := uint8(1); index <= first.choice.others; index++ {
				all = append(all, Match{Rule: first.Rule, choice: keyChoice{index: index}})
				q.fillMatch(all)
			}
		}
	}
	return all
}

// isRepeat reports whether m has a further key of a rule that an earlier Match has too.
func (m *Match) isRepeat() bool { return m.choice.index > 0 }

// mergeRepeats moves each rule's tightest decision to the place of the rule's first key, and hides its other decisions
// from the caller. owners[i] is the match that limits[i] decides.
func mergeRepeats(limits []answer.Limit, owners []*Match) {
	for i := len(limits) - 1; i >= 0 && owners[i].isRepeat(); i-- {
		first := &limits[slices.IndexFunc(owners, func(m *Match) bool { return m.Rule == owners[i].Rule })]
		other := &limits[i]
		if isTighter(other, first) {
			*first, *other = *other, *first
		}
		if first.Allowed && other.Allowed {
			first.Wait = max(first.Wait, other.Wait) // a leaky bucket's delay
		}
		other.Shadow = true
	}
}

// severity orders the results of one rule's keys. The rule's result is the most severe one.
var severity = [rules.NumResults]int{rules.ResultAllowed: 0, rules.ResultUndecided: 1, rules.ResultShadow: 2, rules.ResultDenied: 3}

// isTighter reports whether a restricts the caller more than b does.
func isTighter(a, b *answer.Limit) bool {
	severityOfA, severityOfB := severity[rules.ResultOf(a)], severity[rules.ResultOf(b)]
	if severityOfA != severityOfB {
		return severityOfA > severityOfB
	}
	return slack(a) < slack(b)
}

// slack returns the units that an allowed caller has left, or the negated wait of a denied caller.
func slack(l *answer.Limit) int64 {
	switch {
	case check.Reason(l.Reason) == check.ReasonExempt:
		return math.MaxInt64
	case l.Allowed:
		return l.Remaining
	case l.Wait == answer.Never:
		return math.MinInt64
	}
	return -int64(l.Wait)
}
