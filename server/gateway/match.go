package gateway

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/legacykey"
	"github.com/stint-dev/stint/server/rules"
)

// Match is a rule that matches a request.
type Match struct {
	Rule      *rules.Request
	Name      string      // the limit's name in the response
	Excluded  bool        // the request also matches the rule's "except" clause
	Missing   *rules.Part // the part of the rule's key that the request lacks, or nil
	Ambiguous bool        // the part in Missing is present, but backends could parse its value differently
	Limit     ask.Limit   // the limit to check; Policy is nil if the rule passes or denies the request without a check
	BadCost   bool        // the cost header is not a number
	Unsized   bool        // the rule charges by length, and the gateway reports a body without one

	legacyKey    legacykey.Key
	byAddress    bool              // the limit's key contains the client's address
	costUnknown  bool              // the cost header is missing or unusable
	costCause    check.WiringCause // the reason for costUnknown
	shadowPolicy bool              // the policy is in shadow mode; looked up only if Unsized is set
}

// Refuses reports whether the rule denies the request because its key is missing or ambiguous, or its body is
// unsized. No limit is checked in that case.
func (m *Match) Refuses() bool {
	inShadow := m.Rule.Shadow || m.shadowPolicy
	return (m.lacksRequiredKey() || m.Unsized) && !inShadow
}

func (m *Match) lacksRequiredKey() bool { return m.Missing != nil && (m.Rule.Refuse || m.Ambiguous) }

// Matches returns the rules that match a request to /check, in the order of the file. It charges nothing, so only
// h.Rules, h.Proxies and h.Forwarded need to be set.
func (h *Handler) Matches(r *http.Request) []Match {
	q := new(originalRequest)
	h.readOriginalRequest(q, r, "")
	q.checker = nil
	return q.appendMatches(nil, h.Rules.Rules())
}

// appendMatches appends a Match for each matching rule. The limits point into q.keyBuf, and are valid until it is
// reused.
func (q *originalRequest) appendMatches(to []Match, all []rules.Request) []Match {
	for i := range all {
		rule := &all[i]
		if !rule.Selector.Matches(&q.Request) {
			continue
		}
		to = append(to, Match{Rule: rule, Excluded: rule.Selector.Excludes(&q.Request)})
		if m := &to[len(to)-1]; !m.Excluded {
			q.chooseLimit(m)
			if h := q.checker; h != nil {
				legacykey.Choose(h.Asker, &m.Limit, m.legacyKey)
				if m.costUnknown {
					h.Asker.Wiring.Report(h.Log, m.costCause, "rule", rule.Name, "header", rule.CostFrom)
				}
			}
			zeroDuplicateCost(to[:len(to)-1], m)
		}
	}
	return to
}

// chooseLimit fills in the limit of a rule that applies.
func (q *originalRequest) chooseLimit(m *Match) {
	rule, l := m.Rule, &m.Limit
	var s keyFormat
	spec, name := rule.PolicyFor(q.Header)
	parts := rule.KeyFor(spec)
	l.Key, l.Counter, m.Missing, m.Ambiguous = q.buildKeyAndCounter(rule, parts, &s)
	if m.Missing != nil {
		if rule.Pass || rule.Refuse || m.Ambiguous {
			return
		}
		parts, s = rule.NoKey, keyFormat{}
		l.Key, l.Counter, _, _ = q.buildKeyAndCounter(rule, parts, &s)
	}
	if s.changed && rule.Prefix == (caller.Prefix{}) { // a rule with a network prefix needs no legacy key, because setting the prefix changed its keys anyway
		s.asSent, m.legacyKey.Shared = true, s.shared
		m.legacyKey.Key, m.legacyKey.Counter, _, _ = q.buildKeyAndCounter(rule, parts, &s)
	}
	m.byAddress = slices.Contains(parts, rules.Part{From: "ip"})
	if chargesByLength(rule) && q.isUnsized() {
		m.Unsized = true
		m.shadowPolicy = q.checker != nil && q.checker.Asker.InShadow(q.copyToKeyBuf(spec))
		m.legacyKey = legacykey.Key{}
		return
	}
	cost, cause, known := q.cost(rule)
	m.costUnknown, m.costCause, m.BadCost = !known, cause, !known && cause == check.WiringBadCost
	l.Policy, l.Cost, l.Fail, l.From = q.copyToKeyBuf(spec), cost, rule.Fail, q.addressForOverrides(rule)
	m.Name = check.TitleOf(name, l.Policy)
	if rule.Shadow {
		l.Apart = ask.Shadow
	}
}

// buildKeyAndCounter returns the Key and Counter for an ask.Limit. If the key cannot be built, it returns the
// missing or ambiguous part, as appendKey does.
func (q *originalRequest) buildKeyAndCounter(rule *rules.Request, parts []rules.Part, s *keyFormat) (key, counter []byte, missing *rules.Part, ambiguous bool) {
	begin := len(q.keyBuf)
	if rule.Scope != "" {
		q.keyBuf = append(append(q.keyBuf, rule.Scope...), ' ')
	}
	scope := len(q.keyBuf) - begin
	missing, ambiguous = q.appendKey(rule, parts, s)
	if missing != nil {
		return nil, nil, missing, ambiguous
	}
	key = q.keyBufFrom(begin)
	if rule.Counter != "" {
		begin = len(q.keyBuf)
		q.keyBuf = append(append(append(q.keyBuf, rule.Counter...), ':'), key[scope:]...)
		counter = q.keyBufFrom(begin)
	}
	return key, counter, nil, false
}

// zeroDuplicateCost makes sure that rules with the same policy and key charge only once. An enforced rule keeps its
// cost in preference to a shadow rule; otherwise the highest cost wins. The other rules are still checked at cost
// 0, so that their failure modes and the lowest tier apply.
func zeroDuplicateCost(earlier []Match, m *Match) {
	l := &m.Limit
	for i := 0; i < len(earlier) && l.Policy != nil && l.Counter == nil; i++ {
		e := &earlier[i].Limit
		if e.Cost == 0 || !check.SamePolicy(e.Policy, l.Policy) || !bytes.Equal(e.Key, l.Key) {
			continue
		}
		if (e.Apart == l.Apart && e.Cost < l.Cost) || (e.Apart != l.Apart && e.Apart == ask.Shadow) {
			l = e
		}
		l.Cost = 0
		return
	}
}
