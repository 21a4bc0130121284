package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/strikes"
	"github.com/stint-dev/stint/engine/limit"
)

// denyBanned completes a decision that has ended with the error banned.
func (tx *Tx) denyBanned(d *Decision, key []byte, m limit.Mode) {
	d.Reason = ReasonBanned
	if m != limit.Peek {
		tx.b.countDecision(tx, key, false)
	}
}

// mayLeadToBan reports whether a denial counts towards a ban.
func mayLeadToBan(p *Policy, cost int64, m limit.Mode) bool {
	return p.Ban.After > 0 && cost > 0 && m != limit.Peek
}

// countTowardsBan counts n refusals like d for a policy that bans, and bans the key if there were enough. Without
// memory for a ban, there is none.
func (tx *Tx) countTowardsBan(p *Policy, key []byte, d *Decision, n int64) {
	if tx.b.addStrikes(tx, p.Shadow, p.Ban.Within, n) < p.Ban.After {
		return
	}
	if p.Shadow {
		// Only count the ban: nobody should be banned already when the policy is enforced.
		tx.b.resetStrikes(tx, p.Shadow)
		tx.countBan(p)
		return
	}
	if tx.Ban(p, key, p.Ban.For) != nil {
		return
	}
	tx.b.resetStrikes(tx, p.Shadow)
	tx.countBan(p)
	tx.b.recordBanEvent(tx, p, key)
	v, own := &tx.v, d.WaitMs
	d.Result, d.Reason = banResult(v.Ban, v.Expiry(), p.Admits(), tx.now), ReasonBanned
	d.WaitMs = longerWait(d.WaitMs, own)
}

// Ban refuses a key under p for length ns from now on, within limit.MinPeriod … limit.MaxPeriod. It has an
// effect only if p is a policy that bans. The ban is stored with the key, and ends if that is deleted. The
// error is ErrOOM or ErrKey.
func (tx *Tx) Ban(p *Policy, key []byte, length int64) error {
	tx.b.find(tx, key, false)
	v := &tx.v
	var leaving *counterConversion
	if v.Kind.Algorithm() != p.Kind {
		leaving = beginConversion(tx, p.Kind, &p.Limit)
		if v.Kind != limit.None {
			tx.markReset(key)
			tx.b.discardFoundValue()
		}
		*v = limit.Value{Kind: p.Kind, Limit: p.At(tx.now)}
	}
	v.Ban = tx.now + length
	err := tx.withMemoryReserve(func() error { return tx.b.put(tx, key) })
	if err == nil && leaving != nil {
		leaving.saveCount(tx, key, nil)
	}
	return err
}

// Unban ends the ban of a key, and reports whether there was one. Its usage stays. The error is ErrOOM.
func (tx *Tx) Unban(key []byte) (bool, error) {
	tx.b.find(tx, key, true)
	tx.clearStrikes()
	v := &tx.v
	if v.Ban == 0 {
		return false, nil
	}
	v.Ban = 0
	if v.Expiry() <= tx.now {
		tx.b.remove(tx, key)
		return true, nil
	}
	return true, tx.withMemoryReserve(func() error { return tx.b.put(tx, key) })
}

// countBan counts a ban of the policy.
func (tx *Tx) countBan(p *Policy) {
	if !tx.ks.statsOff {
		tx.b.policyCounts(p).Bans++
	}
}

// bannedError tells Limit that the key is banned. It has its own type because checking a type needs no call.
type bannedError struct{}

func (bannedError) Error() string { return "the key is banned" }

// banResult is the answer if the ban alone is in the way. The key is as new at expiry.
func banResult(until, expiry, admit, now int64) limit.Result {
	r := limit.Result{Limit: admit, WaitMs: ceilMillis(until - now), ResetMs: ceilMillis(expiry - now)}
	if expiry == limit.LifetimeEnd {
		r.ResetMs = -1
	}
	return r
}

// resultForBannedKey is the answer for the banned key that was found. It changes nothing.
func (tx *Tx) resultForBannedKey(q *request) limit.Result {
	v := &tx.v
	r := banResult(v.Ban, v.Expiry(), q.Admit, tx.now)
	if v.Kind.Algorithm() == q.Kind && v.Expiry() == v.Ban {
		// When the ban is over, everything has expired.
		if q.Cost > q.Admit && q.Mode != limit.AtMost {
			r.WaitMs = -1
		}
		return r
	}
	peek := *q
	peek.bans, peek.replace, peek.Mode = false, true, limit.Peek
	if q.Mode == limit.AtMost {
		peek.Cost = min(q.Cost, 1)
	}
	found := *v
	if own, err := tx.decideSlowPath(nil, &peek); err == nil && own.Refused() {
		r.WaitMs = longerWait(r.WaitMs, own.WaitMs)
	}
	*v = found
	return r
}

// restoreBan restores the ban of a key that has just got another kind, because a table drops it then.
func (tx *Tx) restoreBan(key []byte, until int64) error {
	tx.b.find(tx, key, true)
	if tx.v.Kind == limit.None || until <= tx.now {
		return nil
	}
	tx.v.Ban = until
	return tx.withMemoryReserve(func() error { return tx.b.put(tx, key) })
}

// extendResetToBanEnd adds the ban of the key to the time until it is as new.
func (tx *Tx) extendResetToBanEnd(r *limit.Result) {
	r.ResetMs = longerWait(r.ResetMs, ceilMillis(tx.v.Ban-tx.now))
}

// strikeID identifies the strikes of a key. Checks in shadow mode have their own, so they can count the bans that
// they would cause without affecting a real one. The high bits, which select the stripe, stay the same.
func strikeID(hash uint64, shadow bool) uint64 {
	if shadow {
		return hash ^ 1
	}
	return hash
}

// addStrikes counts n refusals of a key at now, and returns how many there were within period ns. The
// caller has locked the stripe.
func (st *stripe) addStrikes(hash uint64, db uint8, now, period, n int64) int64 {
	if st.strikes == nil {
		st.strikes = new([codec.Spaces]strikes.Counts)
	}
	return st.strikes[db].Add(hash, now, period, n)
}

func (st *stripe) resetStrikes(hash uint64, db uint8) {
	if st.strikes != nil {
		st.strikes[db].Forget(hash)
	}
}

func (o *Overlay) addStrikes(tx *Tx, shadow bool, period, n int64) int64 {
	id := strikeID(o.hash, shadow)
	s := o.counted.Strike(id, tx.db, period, n)
	if s.Forgotten || o.flushed[tx.db] {
		return s.N
	}
	if o.access == accessOptimistic {
		o.mustRetry = true // others may count refusals of the key until the commit
	}
	st := o.lockStripe(o.ks.stripeIndexOf(o.hash))
	if st == nil {
		return s.N
	}
	defer o.unlockStripe(st)
	if st.strikes == nil {
		return s.N
	}
	return st.strikes[tx.db].Get(id, tx.now, period) + s.N
}

func (o *Overlay) resetStrikes(tx *Tx, shadow bool) {
	o.counted.Forget(strikeID(o.hash, shadow), tx.db)
}

// clearStrikes forgets all strikes of the key that was found last.
func (tx *Tx) clearStrikes() {
	tx.b.resetStrikes(tx, false)
	tx.b.resetStrikes(tx, true)
}
