package engine

import (
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/policy"
)

func (o *Overlay) count(tx *Tx, key []byte, allowed bool) {
	o.counted.Decide(txstats.Decision{Hash: o.hash, DB: tx.db, Allowed: allowed, ByPolicy: tx.byPolicy}, key)
}

func (o *Overlay) refused(_ *Tx, _ []byte, why Reason, waitMs int64) { o.counted.Refuse(why, waitMs) }

func (o *Overlay) reported(tx *Tx, key []byte, allowed, refused int64, why Reason, waitMs int64) {
	o.counted.Report(txstats.Report{Hash: o.hash, DB: tx.db, Allowed: allowed, Refused: refused, Why: why, WaitMs: waitMs}, key)
}

func (o *Overlay) policyCounts(p *Policy) *PolicyCounts { return o.counted.Of(p) }

func (o *Overlay) noteBan(tx *Tx, p *Policy, key []byte) { o.counted.Ban(tx.db, key, p.Title()) }

// AddCounts adds the decisions since Begin to Stats, PolicyStats, Top and Refusals, and to the refusals that
// lead to bans. It also notes new bans. Call it once, when the decisions are known to be valid.
func (o *Overlay) AddCounts() {
	t := &o.counted
	for i := range t.Decisions {
		d := &t.Decisions[i]
		st := o.lock(o.ks.stripeIndexOf(d.Hash))
		st.count(o.tx.now, d.DB, d.Hash, t.KeyOf(d), d.Allowed, d.ByPolicy)
		if d.Refused != ReasonOK {
			st.refusals.Add(txstats.ID(d.Hash, d.DB), d.DB, t.KeyOf(d), o.tx.now, d.Refused, d.WaitMs)
		}
		o.unlock(st)
	}
	var anyKey uint64 // its stripe gets the counts of policies, which are added up over all stripes
	for i := range t.Reports {
		r := &t.Reports[i]
		st := o.lock(o.ks.stripeIndexOf(r.Hash))
		st.report(o.tx.now, t.KeyOfReport(r), r)
		o.unlock(st)
		anyKey = r.Hash
	}
	if len(t.Decisions) > 0 {
		anyKey = t.Decisions[0].Hash
	}
	if len(t.Policies) > 0 {
		committed := o.ks.policies.Load()
		st := o.lock(o.ks.stripeIndexOf(anyKey))
		for i := range t.Policies {
			n := &t.Policies[i]
			if n.Name == "" {
				st.countsOf(n.Slot).Add(&n.Counts)
			} else if p := committed.Get([]byte(n.Name)); p != nil {
				st.countsOf(p.Slot).Add(&n.Counts)
			}
		}
		o.unlock(st)
	}
	for _, s := range t.Strikes {
		st := o.lock(o.ks.stripeIndexOf(s.Hash))
		if s.Forgotten {
			st.forgetRefusals(s.Hash, s.DB)
		}
		if s.N > 0 {
			st.countRefusal(s.Hash, s.DB, o.tx.now, s.Period, s.N)
		}
		o.unlock(st)
	}
	for i := range t.Bans {
		b := &t.Bans[i]
		o.ks.bans.Add(b.DB, t.KeyOfBan(b), b.Policy, 0, 0)
	}
	t.Reset()
	o.ks.receipts.add(&o.receipts, o.tx.Wall(o.tx.now))
	o.receipts = receiptTally{}
}

// count counts a decision. If something else counts it too, such as its policy, it counts here only for the
// busiest keys. The caller has locked the stripe.
func (st *stripe) count(now int64, db uint8, hash uint64, key []byte, allowed, elsewhere bool) {
	switch {
	case elsewhere:
	case allowed:
		st.allowed++
	default:
		st.refused++
	}
	if st.watch.Tick() {
		st.watch.Observe(now, db, hash, key, !allowed)
	}
}

// report counts the decisions of a borrower. The caller has locked the stripe.
func (st *stripe) report(now int64, key []byte, r *txstats.Report) {
	st.watch.Add(now, r.DB, r.Hash, key, r.Allowed+r.Refused, r.Refused)
	st.refusals.AddMany(txstats.ID(r.Hash, r.DB), r.DB, key, now, r.Why, r.WaitMs, r.Refused)
}

// CountUndecided counts a limit that a failure mode has answered after an error such as ErrOOM. Refusals knows
// of it too if the mode is closed.
func (tx *Tx) CountUndecided(key []byte, mode policy.FailMode, waitMs int64) {
	if tx.AbandonProbe() {
		return
	}
	n := &tx.ks.undecided[mode]
	tx.After(func() { n.Add(1) })
	if mode == policy.FailClosed && len(key) <= MaxKey {
		tx.b.find(tx, key, false)
		tx.byPolicy = true
		tx.b.count(tx, key, false)
		tx.b.refused(tx, key, policy.ReasonClosed, waitMs)
		tx.byPolicy = false
	}
}

// Undecided returns how often CountUndecided has counted a mode.
func (ks *Keyspace) Undecided(mode policy.FailMode) int64 { return ks.undecided[mode].Load() }
