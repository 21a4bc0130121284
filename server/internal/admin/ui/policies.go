package ui

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// policyList is the response of /api/policies.
type policyList struct {
	Total    int          `json:"total"`
	Matched  int          `json:"matched"`
	Policies []policyView `json:"policies"`
}

// policyView is a policy with its per-minute counts for the last 15 minutes.
type policyView struct {
	Name      string `json:"name"`
	Algorithm string `json:"algorithm"`
	Spec      string `json:"spec"` // the POLICY SET args that recreate the policy
	Limit     int64  `json:"limit"`
	Rate      int64  `json:"rate,omitempty"` // a bucket's refill, in units per PeriodMs
	PeriodMs  int64  `json:"period_ms"`      // the rate's period, the window's length or the lease's TTL
	Unit      string `json:"unit"`
	Shadow    bool   `json:"shadow,omitempty"`
	Source    string `json:"source"`            // file:line, a revision, POLICY SET, or that the file omits the policy
	Warning   string `json:"warning,omitempty"` // why the limit may not do what was meant

	Tiers []tierView `json:"tiers,omitempty"`

	Allowed   []int64 `json:"allowed"`
	Refused   []int64 `json:"refused"`  // denials, including would-be denials in shadow mode
	Shadowed  []int64 `json:"shadowed"` // the part of Refused that was allowed because the policy or the check was in shadow mode
	NearLimit int64   `json:"near_limit"`
	Bans      int64   `json:"bans"`
}

// tierView is a policy's tier. Its fields replace the corresponding fields of the policyView.
type tierView struct {
	Name     string `json:"name"`
	Limit    int64  `json:"limit"`
	Rate     int64  `json:"rate,omitempty"`
	PeriodMs int64  `json:"period_ms"`
	Cap      string `json:"cap,omitempty"` // "soft" or "unlimited"
}

// maxRows caps the query parameter "count".
const maxRows = 1000

// parseCount returns how many rows of a list the query asks for.
func parseCount(query url.Values) int {
	count, err := strconv.Atoi(query.Get("count"))
	if err != nil || count < 1 {
		return 50
	}
	return min(count, maxRows)
}

// servePolicies serves /api/policies. A POST has the text that the operator has typed into the filter.
func (p *Page) servePolicies(w http.ResponseWriter, r *http.Request) {
	var filter struct{ Match string }
	if r.Method == http.MethodPost {
		if err := readJSON(w, r, &filter); err != nil {
			writeError(w, http.StatusBadRequest, err.Error())
			return
		}
	}
	var body []byte
	if p.work.runExclusive(r, func() { body, _ = json.Marshal(p.listPolicies(r.URL.Query(), filter.Match)) }) {
		writeJSONBody(w, http.StatusOK, body)
	}
}

// listPolicies returns the policies whose names contain match. The query parameter "sort" is refused, near or name,
// and "count" caps the list. The policy named by "open" is always included.
func (p *Page) listPolicies(query url.Values, match string) *policyList {
	p.sampleStats()
	list := &policyList{Policies: []policyView{}}
	if p.node.Asker.State == nil {
		return list
	}
	tx := p.node.Asker.State.Begin(0)
	all, set := tx.Policies(), tx.PolicySet()
	tx.End()
	list.Total = len(all)
	by, open := query.Get("sort"), query.Get("open")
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
				r.rank = sum(s.denied[:])
			}
		}
		found = append(found, r)
	}
	// The policies are already sorted by name, and the stable sort keeps that order for ties.
	slices.SortStableFunc(found, func(a, b ranked) int { return int(min(1, max(-1, b.rank-a.rank))) })
	list.Matched = len(found)
	for _, one := range found[:min(len(found), parseCount(query))] {
		list.Policies = append(list.Policies, p.newPolicyView(set, one.Policy))
		if one.Policy == opened {
			opened = nil
		}
	}
	if opened != nil {
		list.Policies = slices.Insert(list.Policies, 0, p.newPolicyView(set, opened))
	}
	return list
}

// newPolicyView builds the view of a policy of set. The caller must hold p.mu.
func (p *Page) newPolicyView(set *policy.Set, pol *engine.Policy) policyView {
	s := policyView{
		Name: pol.Name, Algorithm: pol.Algorithm(), Spec: strings.Join(pol.Words(), " "),
		Limit: limit.UnitsOf(pol.Limit), PeriodMs: limit.PeriodOf(pol.Limit) / int64(time.Millisecond),
		Unit: pol.Unit.String(), Shadow: pol.Shadow, Source: "POLICY SET", Allowed: make([]int64, minutes), Refused: make([]int64, minutes),
		Shadowed: make([]int64, minutes), Warning: policy.LimitWarning(&pol.Policy, p.now().UnixNano()),
	}
	if pol.Kind == limit.KindBucket || pol.Kind == limit.KindLeak {
		s.Rate = limit.BucketLimitOf(pol.Limit).Rate.Count
	}
	for _, t := range pol.Tiers.All() {
		l := pol.LimitOf(t)
		tier := tierView{Name: t.Name, Limit: limit.UnitsOf(l), PeriodMs: limit.PeriodOf(l) / int64(time.Millisecond)}
		if s.Rate > 0 {
			tier.Rate = limit.BucketLimitOf(l).Rate.Count
		}
		if t.Cap != policy.HardCap {
			tier.Cap = t.Cap.String()
		}
		s.Tiers = append(s.Tiers, tier)
	}
	if pol.IsLifetime() {
		s.PeriodMs = 0
	}
	switch {
	case !pol.File:
	case !revision.IsLocked(set, pol):
		s.Source = "omitted from the policies file"
	case p.node.PolicyAt != nil:
		s.Source = p.node.PolicyAt(pol.Name)
	default:
		s.Source = "the policies file"
	}
	if counts := p.history.policies[pol.Name]; counts != nil {
		first := p.history.minuteIndex() + 1 // in the ring buffer, the oldest minute follows the newest
		for i := range minutes {
			s.Allowed[i], s.Refused[i] = counts.allowed[(first+i)%minutes], counts.denied[(first+i)%minutes]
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
