package gateway

import (
	"net/http"
	"net/netip"

	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/rules"
)

// Match is a rule that matches a request.
type Match struct {
	Rule    *rules.Request
	Missing *rules.Part // the part of the rule's key that the request lacks, or nil
	Limit   ask.Limit   // what is checked; without a Policy if no-key passes or refuses the request
}

// Refuses reports whether the rule refuses the request for lack of its key. No limit is checked then.
func (m *Match) Refuses() bool { return m.Missing != nil && m.Rule.Refuse && !m.Rule.Shadow }

// AppendMatches appends the rules that match a request to /check, in the order of the file. below is the rest
// of the path after /check; if it is empty, the X-Forwarded headers describe the request. Nothing is charged.
func AppendMatches(to []Match, all []rules.Request, r *http.Request, below string, proxies []netip.Prefix) []Match {
	q := describe(r, below, proxies)
	for i := range all {
		if rule := &all[i]; q.matches(rule) {
			to = append(to, q.match(rule))
		}
	}
	return to
}

// match returns the limit of a rule that matches.
func (q *request) match(rule *rules.Request) Match {
	key, missing := q.key(rule.Key)
	m := Match{Rule: rule, Missing: missing}
	if missing != nil {
		if rule.Pass || rule.Refuse {
			return m
		}
		key, _ = q.key(rule.NoKey)
	}
	m.Limit = ask.Limit{Policy: []byte(rule.Policy), Key: key, Cost: q.cost(rule), Fail: rule.Fail, From: q.from(rule)}
	if rule.Counter != "" {
		m.Limit.Counter = append(append(append(make([]byte, 0, len(rule.Counter)+1+len(key)), rule.Counter...), ':'), key...)
	}
	if rule.Scope != "" {
		m.Limit.Key = append([]byte(rule.Scope+" "), key...)
	}
	if rule.Shadow {
		m.Limit.Apart = ask.Shadow
	}
	return m
}
