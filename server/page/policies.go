package page

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/limitview"
	"github.com/stint-dev/stint/server/internal/policylint"
)

// policyList is what the page shows of the policies.
type policyList struct {
	Total    int           `json:"total"`
	Matched  int           `json:"matched"`
	Policies []shownPolicy `json:"policies"`
}

// shownPolicy is a policy with what it did in each of the last minutes.
type shownPolicy struct {
	Name      string `json:"name"`
	Algorithm string `json:"algorithm"`
	Spec      string `json:"spec"` // what POLICY SET needs to make the same again
	Limit     int64  `json:"limit"`
	Rate      int64  `json:"rate,omitempty"` // of buckets, units for each PeriodMs
	PeriodMs  int64  `json:"period_ms"`      // of the rate, the window or the lease
	Unit      string `json:"unit"`
	Shadow    bool   `json:"shadow,omitempty"`
	Source    string `json:"source"`            // file:line, or POLICY SET
	Warning   string `json:"warning,omitempty"` // why the limit may not do what was meant

	Tiers []shownTier `json:"tiers,omitempty"`

	Allowed   []int64 `json:"allowed"`
	Refused   []int64 `json:"refused"`  // under shadow: what would have been
	Shadowed  []int64 `json:"shadowed"` // those of Refused that passed in shadow mode, which a single check can ask for too
	NearLimit int64   `json:"near_limit"`
	Bans      int64   `json:"bans"`
}

// shownTier is a tier, whose fields take the place of its policy's.
type shownTier struct {
	Name     string `json:"name"`
	Limit    int64  `json:"limit"`
	Rate     int64  `json:"rate,omitempty"`
	PeriodMs int64  `json:"period_ms"`
}

// mostPolicies is how many one answer has at most.
const mostPolicies = 1000

// policies are those with match in their names, in the order of sort (refused, near or name), at most count. The one
// that is open is always among them.
func (p *Page) policies(query url.Values) *policyList {
	p.sample()
	list := &policyList{Policies: []shownPolicy{}}
	if p.node.Asker.State == nil {
		return list
	}
	tx := p.node.Asker.State.Begin(0)
	all := tx.Policies()
	tx.End()
	list.Total = len(all)
	match, by, open := query.Get("match"), query.Get("sort"), query.Get("open")
	count, err := strconv.Atoi(query.Get("count"))
	if err != nil || count < 1 {
		count = 50
	}
	type ranked struct {
		*engine.Policy
		rank int64
	}
	var found []ranked
	var opened *engine.Policy
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, one := range all {
		if one.Name == open {
			opened = one
		}
		if !strings.Contains(one.Name, match) {
			continue
		}
		r := ranked{Policy: one}
		if s := p.history.policies[one.Name]; s != nil {
			switch by {
			case "near":
				r.rank = sum(s.near[:])
			case "name":
			default:
				r.rank = sum(s.refused[:])
			}
		}
		found = append(found, r)
	}
	// They are sorted by name already.
	slices.SortStableFunc(found, func(a, b ranked) int { return int(min(1, max(-1, b.rank-a.rank))) })
	list.Matched = len(found)
	for _, one := range found[:min(len(found), count, mostPolicies)] {
		list.Policies = append(list.Policies, p.shown(one.Policy))
		if one.Policy == opened {
			opened = nil
		}
	}
	if opened != nil {
		list.Policies = slices.Insert(list.Policies, 0, p.shown(opened))
	}
	return list
}

// shown describes a policy. p.mu is locked.
func (p *Page) shown(of *engine.Policy) shownPolicy {
	s := shownPolicy{
		Name: of.Name, Algorithm: of.Algorithm(), Spec: strings.Join(of.Words(), " "),
		Limit: limitview.Units(of.Limit), PeriodMs: limitview.Period(of.Limit) / int64(time.Millisecond),
		Unit: of.Unit.String(), Shadow: of.Shadow, Source: "POLICY SET", Allowed: make([]int64, minutes), Refused: make([]int64, minutes),
		Shadowed: make([]int64, minutes), Warning: policylint.Warning(&of.Policy, p.now().UnixNano()),
	}
	if of.Kind == limit.KindBucket || of.Kind == limit.KindLeak {
		s.Rate = limit.BucketLimitOf(of.Limit).Rate.Count
	}
	for _, t := range of.Tiers.All() {
		l := of.LimitOf(t)
		tier := shownTier{Name: t.Name, Limit: limitview.Units(l), PeriodMs: limitview.Period(l) / int64(time.Millisecond)}
		if s.Rate > 0 {
			tier.Rate = limit.BucketLimitOf(l).Rate.Count
		}
		s.Tiers = append(s.Tiers, tier)
	}
	if of.IsLifetime() {
		s.PeriodMs = 0
	}
	if of.File {
		s.Source = "the policies file"
		if p.node.PolicyAt != nil {
			s.Source = p.node.PolicyAt(of.Name)
		}
	}
	if counts := p.history.policies[of.Name]; counts != nil {
		first := p.history.minute() + 1 // the oldest stands behind the newest
		for i := range minutes {
			s.Allowed[i], s.Refused[i] = counts.allowed[(first+i)%minutes], counts.refused[(first+i)%minutes]
			s.Shadowed[i] = counts.shadowed[(first+i)%minutes]
		}
		s.NearLimit, s.Bans = sum(counts.near[:]), sum(counts.bans[:])
	}
	return s
}

func sum(all []int64) (n int64) {
	for _, v := range all {
		n += v
	}
	return n
}
