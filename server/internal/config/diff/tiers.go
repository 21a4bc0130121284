package diff

import (
	"fmt"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// withoutTier strips the tier from a policy reference such as "api@pro".
func withoutTier(policyRef string) string {
	name, _, _ := policy.CutTier([]byte(policyRef))
	return policyRef[:len(name)]
}

// limitText formats the numbers of a policy's limit, such as "100 10/s" or "1000 month", and a tier's cap.
func limitText(p *policy.Policy) string {
	numbers := strings.Join(p.Words()[1:3], " ")
	switch p.Cap {
	case policy.SoftCap:
		return "a soft " + numbers
	case policy.NoCap:
		return "no limit"
	}
	return numbers
}

// isSameLimit reports whether two policies or tiers of one algorithm have equivalent limits and the same cap.
func isSameLimit(a, b *policy.Policy) bool {
	return a.Cap == b.Cap && limitInLowestTerms(a) == limitInLowestTerms(b)
}

// addTierChanges reports the tiers that are dropped, added or changed. A tier also counts as changed if a number
// that it inherits from the policy changes.
func (e *consequenceList) addTierChanges(old, p *policy.Policy) {
	left := map[string]*policy.Policy{}
	for _, t := range old.Tiers.All() {
		left[t.Name] = old.WithTier(t)
	}
	for _, t := range p.Tiers.All() {
		was, now := left[t.Name], p.WithTier(t)
		delete(left, t.Name)
		if was == nil {
			e.addNote(fmt.Sprintf("the new tier %s has %s", t.Name, limitText(now)))
			continue
		}
		if isSameLimit(was, now) {
			continue
		}
		clause := fmt.Sprintf("the tier %s goes from %s to %s", t.Name, limitText(was), limitText(now))
		switch {
		case now.Cap == policy.NoCap:
			e.requireConfirmation(clause + ", so its callers are never denied, and have no overage")
		case now.Cap == policy.SoftCap && (was.Cap != policy.SoftCap || lowersQuota(was, now)):
			e.requireConfirmation(clause + ", so what its callers use beyond that from now on is allowed as overage")
		case now.Cap == policy.HardCap && was.Cap != policy.HardCap:
			e.requireConfirmation(clause + ", so its callers are denied at that limit, even those already above it")
		case !lowersQuota(was, now):
			e.addNote(clause)
		case lowersQuota(old, p): // addLimitChange describes the lockout
			e.requireConfirmation(clause)
		default:
			e.requireConfirmation(clause + ", so " + describeLockout(now))
		}
	}
	for _, t := range old.Tiers.All() {
		switch was := left[t.Name]; {
		case was == nil:
		case was.Kind == p.Kind && isSameLimit(was, p):
			e.addNote(fmt.Sprintf("the tier %s is dropped: its callers keep %s, but are reported as naming an unknown tier", t.Name, limitText(p)))
		default:
			e.requireConfirmation(fmt.Sprintf("the tier %s is dropped, so its callers get the policy's own %s in place of %s", t.Name, limitText(p), limitText(was)))
		}
	}
}

// canonicalTiersText returns a string that is equal for policies with equivalent tiers.
func canonicalTiersText(p *policy.Policy) (text string) {
	for _, t := range p.Tiers.All() {
		text += fmt.Sprintf(" TIER %s %v %v", t.Name, limitInLowestTerms(p.WithTier(t)), t.Cap)
	}
	return text
}
