package diff

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

func (l *changeList) comparePolicies(before, after []policy.Policy) {
	first := len(l.changes)
	left := make(map[string]*policy.Policy, len(before))
	for i := range before {
		left[before[i].Name] = &before[i]
	}
	for i := range after {
		p := &after[i]
		old := left[p.Name]
		delete(left, p.Name)
		switch {
		case old == nil:
			l.add(Change{Kind: "policies", Name: p.Name, Action: added, After: policyText(p)})
		case *old != *p && canonicalPolicyText(*old) != canonicalPolicyText(*p):
			var e consequenceList
			e.addTierChanges(old, p)
			e.addLimitChange(old, p)
			e.addOptionChanges(old, p)
			e.addHistoryChange(old, p)
			l.add(e.attachTo(Change{Kind: "policies", Name: p.Name, Action: changed, Before: policyText(old), After: policyText(p)}))
		}
	}
	for name, old := range left {
		var e consequenceList
		e.requireConfirmation("it limits nothing any more, but keeps its counters until they expire, and its overrides and blocks for as long as a rollback can restore them")
		if old.History > 0 {
			e.addNote("its usage history cannot be read without the policy, so export the history first")
		}
		l.add(e.attachTo(Change{Kind: "policies", Name: name, Action: removed, Before: policyText(old)}))
	}
	slices.SortFunc(l.changes[first:], func(a, b Change) int { return cmp.Compare(a.Name, b.Name) })
}

// Forgotten returns the change for a dropped policy that is now purged from the revision history. inUse means that
// a rule was still using the policy for its decisions.
func Forgotten(p *policy.Policy, inUse bool) Change {
	var e consequenceList
	if inUse {
		e.requireConfirmation("the dropped policy is purged from the revision history, so the rules that still name it limit nothing any more, and its overrides and blocks end")
	} else {
		e.requireConfirmation("an earlier revision dropped the policy, which is now purged from the revision history with its overrides and blocks")
	}
	return e.attachTo(Change{Kind: "policies", Name: p.Name, Action: removed, Before: policyText(p)})
}

func policyText(p *policy.Policy) string { return strings.Join(p.Words(), " ") }

// canonicalPolicyText returns a string that is equal for equivalent policies, such as those with the rates 60/m and
// 1/s.
func canonicalPolicyText(p policy.Policy) string {
	tiers := canonicalTiersText(&p)
	p.Limit, p.Tiers = limitInLowestTerms(&p), policy.Tiers{}
	return policyText(&p) + tiers
}

func limitInLowestTerms(p *policy.Policy) limit.Params {
	if !isBucket(p.Kind) {
		return p.Limit
	}
	l := limit.BucketLimitOf(p.Limit)
	a, b := l.Rate.Count, l.Rate.Period/limit.MinPeriod
	for b != 0 {
		a, b = b, a%b
	}
	l.Rate = limit.Rate{Count: l.Rate.Count / a, Period: l.Rate.Period / a}
	return l.Params()
}

func isBucket(k limit.Kind) bool { return k == limit.KindBucket || k == limit.KindLeak }

// parseInlineLimit parses a rule's inline limit. ok is false if spec is a policy name instead.
func parseInlineLimit(spec []byte) (p policy.Policy, ok bool) {
	ok = policy.IsInline(spec) && policy.ParseInline(spec, &p) == nil
	return p, ok
}

// addLimitChange describes the effect of a changed limit on the usage of existing keys. The cases mirror
// limit.Value.As and the Convert functions in package limit.
func (e *consequenceList) addLimitChange(old, p *policy.Policy) {
	const overrides = "blocks and exemptions stay, but an override's limit applies only if its numbers are valid for the new algorithm"
	oldPeriod := limit.PeriodOf(old.Limit)
	period := limit.PeriodOf(p.Limit)
	if lowersQuota(old, p) {
		e.requireConfirmation(describeLockout(p))
	}
	switch {
	case old.Kind != p.Kind && (old.Kind == limit.KindLeases || p.Kind == limit.KindLeases):
		e.requireConfirmation("counters start from zero, because nothing carries over from or to concurrency")
		if p.Kind == limit.KindLeases {
			e.addNote("no HTTP or Envoy rule can enforce it")
		} else {
			e.addNote("lease IDs become request IDs, so one that is reused within 30 s without RELEASE is charged nothing, and SETTLE at 0 cancels its request")
		}
		e.addNote(overrides)
	case old.Kind != p.Kind:
		e.addNote("each key keeps its count, up to the new limit")
		e.addNote(overrides)
	case old.Zone.String() != p.Zone.String() && oldPeriod == period:
		e.requireConfirmation("counters start from zero if the next " + policy.Pace(p.Kind, p.Limit) + " has already begun in the new time zone, and otherwise carry over")
	case old.Day != p.Day && oldPeriod == period:
		e.addNote("each key keeps its whole count until the new billing day, unless it is idle until its old month ends")
	case limitInLowestTerms(old) == limitInLowestTerms(p) && canonicalTiersText(old) == canonicalTiersText(p):
	case isBucket(p.Kind) && p.HasTiers():
		e.addNote("each key keeps the number of tokens that it has used")
	case isBucket(p.Kind):
		e.addNote("each key keeps the fraction of its burst that it has used")
	case p.Kind == limit.KindLeases:
		e.addNote("leases that are held stay until they are released or expire")
	case period < oldPeriod && p.Kind == limit.KindLog:
		e.addNote("usage carries over, except for requests that are older than the new period")
	case period != oldPeriod && p.Kind == limit.KindCalendar:
		e.addNote("each key's count moves into the current window of the new period")
	case period != oldPeriod && p.Kind != limit.KindLog:
		e.addNote("each key's count moves into the current window of the new period, and expires with it")
	default:
		e.addNote("each key keeps its count")
	}
}

// addOptionChanges adds the consequences of the options that are not part of the limit.
func (e *consequenceList) addOptionChanges(old, p *policy.Policy) {
	e.addShadowChange(old.Shadow, p.Shadow)
	e.addFailModeChange(old.Fail, p.Fail, "--fail")
	if old.Scale != p.Scale {
		e.addNote("the scale changes what is allowed, and no usage is lost")
	}
	if old.Ban != p.Ban && old.Ban.After > 0 {
		e.addNote("bans in force run to their end")
	}
	if old.Horizon != p.Horizon && old.Horizon != policy.NoLoans {
		e.addNote("borrowers can spend the loans that they hold")
	}
}

// addHistoryChange adds the consequences for the usage history. A change that loses periods needed for invoices
// requires confirmation.
func (e *consequenceList) addHistoryChange(old, p *policy.Policy) {
	switch {
	case p.History > old.History && old.HasLapsed():
		e.addNote("its former usage history continues, and stint gaps shows whether anything was lost meanwhile")
	case old.History == 0 && p.History > 0:
		e.addNote("its usage history begins with the current period, from what the counters hold, and takes about 175 bytes a key")
	case old.History == 0:
	case p.History == 0:
		e.requireConfirmation("usage is no longer recorded after a grace period, and past periods cannot be exported without HISTORY")
	case limit.PeriodOf(old.Limit) != limit.PeriodOf(p.Limit) || p.History < old.History:
		kept := policy.Pace(p.Kind, p.Limit)
		if p.History > 1 {
			kept = strconv.Itoa(int(p.History)) + " " + kept + "s"
		}
		e.requireConfirmation("usage from before the last " + kept + " is dropped, so export it first")
	case p.History > old.History:
		e.addNote("usage is kept for longer, but periods that were dropped do not come back")
	}
}

// addFailModeChange adds the consequence of a changed failure mode. fallback names the setting that applies if no
// mode is set.
func (e *consequenceList) addFailModeChange(before, after policy.FailMode, fallback string) {
	if before == after {
		return
	}
	e.addNote("in an outage, " + map[policy.FailMode]string{
		policy.FailDefault: fallback + " decides",
		policy.FailError:   "checks get an error",
		policy.FailOpen:    "requests are allowed",
		policy.FailClosed:  "requests are denied",
		policy.FailLocal:   "each node enforces its share of the limit",
	}[after])
}
