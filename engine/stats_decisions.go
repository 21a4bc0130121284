package engine

import (
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/policy"
)

func (o *Overlay) countDecision(tx *Tx, key []byte, allowed bool) {
	o.counted.Decide(txstats.Decision{Hash: o.hash, DB: tx.db, Allowed: allowed, ByPolicy: tx.byPolicy}, key)
}

func (o *Overlay) recordDenial(_ *Tx, _ []byte, d denial) {
	o.counted.Refuse(d.Reason, d.WaitMs, d.Cost)
}

func (o *Overlay) countBorrowerReport(tx *Tx, key []byte, allowed, denied int64, reason Reason, waitMs int64) {
	o.counted.Report(txstats.Report{Hash: o.hash, DB: tx.db, Allowed: allowed, Refused: denied, Why: reason, WaitMs: waitMs}, key)
}

func (o *Overlay) policyCounts(p *Policy) *PolicyCounts { return o.counted.Of(p) }

func (o *Overlay) recordBanEvent(tx *Tx, p *Policy, key []byte) { o.counted.Ban(tx.db, key, p.Title()) }

// StartsBans reports whether a key was banned since Begin.
func (o *Overlay) StartsBans() bool { return len(o.counted.Bans) > 0 }

// AddCounts adds the decisions since Begin to Stats, PolicyStats, Top and Refusals, and to the strike counts that
// lead to bans. It also queues log events for new bans. Call it once, when the decisions are known to be valid.
func (o *Overlay) AddCounts() {
	t := &o.counted
	for i := range t.Decisions {
		d := &t.Decisions[i]
		st := o.lockStripe(o.ks.stripeIndexOf(d.Hash))
		st.countDecision(o.tx.now, d.DB, d.Hash, t.KeyOf(d), d.Allowed, d.ByPolicy)
		if d.Refused != ReasonOK {
			st.denials.Add(txstats.ID(d.Hash, d.DB), d.DB, t.KeyOf(d), o.tx.now, denial{Reason: d.Refused, WaitMs: d.WaitMs, Cost: d.Cost})
		}
		o.unlockStripe(st)
	}
	var anyKey uint64 // picks the stripe for the policy counts; any stripe will do, because readers sum over all
	for i := range t.Reports {
		r := &t.Reports[i]
		st := o.lockStripe(o.ks.stripeIndexOf(r.Hash))
		st.countBorrowerReport(o.tx.now, t.KeyOfReport(r), r)
		o.unlockStripe(st)
		anyKey = r.Hash
	}
	if len(t.Decisions) > 0 {
		anyKey = t.Decisions[0].Hash
	}
	if len(t.Policies) > 0 {
		committed := o.ks.policies.Load()
		st := o.lockStripe(o.ks.stripeIndexOf(anyKey))
		for i := range t.Policies {
			n := &t.Policies[i]
			if n.Name == "" {
				st.policyCounts(n.Slot).Add(&n.Counts)
			} else if p := committed.Get([]byte(n.Name)); p != nil {
				st.policyCounts(p.Slot).Add(&n.Counts)
			}
		}
		o.unlockStripe(st)
	}
	for _, s := range t.Strikes {
		st := o.lockStripe(o.ks.stripeIndexOf(s.Hash))
		if s.Forgotten {
			st.resetStrikes(s.Hash, s.DB)
		}
		if s.N > 0 {
			st.addStrikes(s.Hash, s.DB, o.tx.now, s.Period, s.N)
		}
		o.unlockStripe(st)
	}
	for i := range t.Bans {
		b := &t.Bans[i]
		o.ks.bans.Add(b.DB, t.KeyOfBan(b), b.Policy, 0, 0)
	}
	t.Reset()
	o.ks.receipts.addTally(&o.receipts, o.tx.Wall(o.tx.now))
	o.receipts = receiptTally{}
}

// countDecision counts a decision in the stripe's totals and top keys. If countedElsewhere is set, it updates only
// the top keys. Decisions that are counted per policy use this. The caller must hold the stripe's lock.
func (st *stripe) countDecision(now int64, db uint8, hash uint64, key []byte, allowed, countedElsewhere bool) {
	switch {
	case countedElsewhere:
	case allowed:
		st.allowed++
	default:
		st.denied++
	}
	if st.topKeys.Tick() {
		st.topKeys.Observe(now, db, hash, key, !allowed)
	}
}

// countBorrowerReport adds the decisions that a client made locally from a loan to the top keys and the denial log.
// The caller must hold the stripe's lock.
func (st *stripe) countBorrowerReport(now int64, key []byte, r *txstats.Report) {
	st.topKeys.Add(now, r.DB, r.Hash, key, r.Allowed+r.Refused, r.Refused)
	st.denials.AddMany(txstats.ID(r.Hash, r.DB), r.DB, key, now, denial{Reason: r.Why, WaitMs: r.WaitMs}, r.Refused)
}

// CountUndecided counts a check that a failure mode answered after an error such as ErrOOM. If the mode is
// fail-closed, the denial also appears in Refusals.
func (tx *Tx) CountUndecided(key []byte, mode policy.FailMode, waitMs int64) {
	if tx.AbandonProbe() {
		return
	}
	n := &tx.ks.undecided[mode]
	tx.After(func() { n.Add(1) })
	if mode == policy.FailClosed && len(key) <= MaxKey {
		tx.b.find(tx, key, false)
		tx.byPolicy = true
		tx.b.countDecision(tx, key, false)
		tx.b.recordDenial(tx, key, denial{Reason: policy.ReasonClosed, WaitMs: waitMs})
		tx.byPolicy = false
	}
}

// Undecided returns the number of checks answered by the given failure mode: see Tx.CountUndecided.
func (ks *Keyspace) Undecided(mode policy.FailMode) int64 { return ks.undecided[mode].Load() }
