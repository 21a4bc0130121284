package engine

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// PolicyCounts counts the decisions of a policy. See limit.Counts.
type PolicyCounts = policy.Counts

// policyCounts returns the stripe's counts for the policy with the given Slot. The caller must hold the stripe's
// lock.
func (st *stripe) policyCounts(slot uint32) *PolicyCounts {
	if int(slot) >= len(st.counts) {
		st.counts = append(st.counts, make([]PolicyCounts, int(slot)+1-len(st.counts))...)
	}
	return &st.counts[slot]
}

// PolicyStats are the counts of one policy.
type PolicyStats struct {
	Name string // the policy's name, or the algorithm for inline limits
	PolicyCounts
}

// PolicyStats returns the counts of all policies, and of inline limits by algorithm, sorted by name. The counts
// cover this process since it started, or since the last Reset or Replace. PolicyStats locks one stripe at a time.
func (ks *Keyspace) PolicyStats() []PolicyStats { return ks.Begin(0).PolicyStats() }

// PolicyStats is like Keyspace.PolicyStats, for the policies that the transaction sees.
func (tx *Tx) PolicyStats() []PolicyStats {
	var sums []PolicyCounts
	tx.eachStripe(func(st *stripe) {
		if n := len(st.counts) - len(sums); n > 0 {
			sums = append(sums, make([]PolicyCounts, n)...)
		}
		for slot := range st.counts {
			sums[slot].Add(&st.counts[slot])
		}
	})
	of := func(slot uint32) (c PolicyCounts) {
		if int(slot) < len(sums) {
			c = sums[slot]
		}
		return c
	}
	var out []PolicyStats
	for _, p := range tx.Policies() {
		out = append(out, PolicyStats{p.Name, of(p.Slot)})
	}
	for k := limit.KindBucket; k <= limit.KindCalendar; k++ {
		if c := of(uint32(k)); c != (PolicyCounts{}) {
			out = append(out, PolicyStats{(&policy.Policy{Kind: k}).Algorithm(), c})
		}
	}
	slices.SortFunc(out, func(a, b PolicyStats) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// countLoanReport adds the decisions that a borrower has made since its last report to the statistics. It looks up
// the key again.
func (tx *Tx) countLoanReport(p *Policy, key []byte, g *Grant, more LoanTotals) {
	c := PolicyCounts{
		Allowed: min(more.Allowed, maxReported), Refused: min(more.Refused, maxReported), Banned: min(more.Banned, maxReported),
		Units: more.Used, Borrows: 1, Lent: g.Allowed, Spent: more.Used, Returned: more.Back,
	}
	c.Local = c.Allowed + c.Refused + c.Banned
	reason := max(g.Reason, ReasonQuota)
	if reason == ReasonReduced {
		c.Refused, c.Reduced = 0, c.Refused
	} else if c.Banned > 0 {
		reason = max(reason, ReasonBanned)
	}
	if g.Lost {
		c.Lost = 1
	}
	tx.b.find(tx, key, true)
	tx.b.countBorrowerReport(tx, key, c.Allowed, c.Local-c.Allowed, reason, g.WaitMs)
	if !tx.ks.statsOff {
		tx.b.policyCounts(p).Add(&c)
	}
}
