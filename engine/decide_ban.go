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
		tx.b.count(tx, key, false)
	}
}

// mayLeadToBan reports whether a denial counts towards a ban.
func mayLeadToBan(p *Policy, cost int64, m limit.Mode) bool {
	return p.Ban.After > 0 && cost > 0 && m != limit.Peek
}

// countTowardsBan counts n refusals like d for a policy that bans, and bans the key if there were enough. Without
// memory for a ban, there is none.
func (tx *Tx) countTowardsBan(p *Policy, key []byte, d *Decision, n int64) {
	if tx.b.countRefusal(tx, p.Shadow, p.Ban.Within, n) < p.Ban.After {
		return
	}
	if p.Shadow {
		// Only count the ban: nobody should be banned already when the policy is enforced.
		tx.b.forgetRefusals(tx, p.Shadow)
		tx.countBan(p)
		return
	}
	if tx.Ban(p, key, p.Ban.For) != nil {
		return
	}
	tx.b.forgetRefusals(tx, p.Shadow)
	tx.countBan(p)
	tx.b.noteBan(tx, p, key)
	v, own := &tx.v, d.WaitMs
	d.Result, d.Reason = bannedUntil(v.Ban, v.Expiry(), p.Admits(), tx.now), ReasonBanned
	d.WaitMs = longer(d.WaitMs, own)
}

// Ban refuses a key under p for length ns from now on, within limit.MinPeriod … limit.MaxPeriod. It has an
// effect only if p is a policy that bans. The ban is stored with the key, and ends if that is deleted. The
// error is ErrOOM or ErrKey.
func (tx *Tx) Ban(p *Policy, key []byte, length int64) error {
	tx.b.find(tx, key, false)
	v := &tx.v
	var leaving *conversion
	if v.Kind.Algorithm() != p.Kind {
		leaving = beginConversion(tx, p.Kind, &p.Limit)
		if v.Kind != limit.None {
			tx.markReset(key)
			tx.b.startEmpty()
		}
		*v = limit.Value{Kind: p.Kind, Limit: p.At(tx.now)}
	}
	v.Ban = tx.now + length
	err := tx.withReserve(func() error { return tx.b.put(tx, key) })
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
	return true, tx.withReserve(func() error { return tx.b.put(tx, key) })
}

// countBan counts a ban of the policy.
func (tx *Tx) countBan(p *Policy) {
	if !tx.ks.unwatched {
		tx.b.policyCounts(p).Bans++
	}
}

// banned tells Limit that the key is banned. It has its own type because checking a type needs no call.
type banned struct{}

func (banned) Error() string { return "the key is banned" }

// bannedUntil is the answer if the ban alone is in the way. The key is as new at expiry.
func bannedUntil(until, expiry, admit, now int64) limit.Result {
	r := limit.Result{Limit: admit, WaitMs: millis(until - now), ResetMs: millis(expiry - now)}
	if expiry == limit.LifetimeEnd {
		r.ResetMs = -1
	}
	return r
}

// whileBanned is the answer for the banned key that was found. It changes nothing.
func (tx *Tx) whileBanned(q *request) limit.Result {
	v := &tx.v
	r := bannedUntil(v.Ban, v.Expiry(), q.Admit, tx.now)
	if v.Kind.Algorithm() == q.Kind && v.Expiry() == v.Ban {
		// When the ban is over, everything has expired.
		if q.Cost > q.Admit && q.Mode != limit.AtMost {
			r.WaitMs = -1
		}
		return r
	}
	look := *q
	look.bans, look.replace, look.Mode = false, true, limit.Peek
	if q.Mode == limit.AtMost {
		look.Cost = min(q.Cost, 1)
	}
	found := *v
	if own, err := tx.inFull(nil, &look); err == nil && own.Refused() {
		r.WaitMs = longer(r.WaitMs, own.WaitMs)
	}
	*v = found
	return r
}

// banAgain restores the ban of a key that has just got another kind, because a table drops it then.
func (tx *Tx) banAgain(key []byte, until int64) error {
	tx.b.find(tx, key, true)
	if tx.v.Kind == limit.None || until <= tx.now {
		return nil
	}
	tx.v.Ban = until
	return tx.withReserve(func() error { return tx.b.put(tx, key) })
}

// reset adds the ban of the key to the time until it is as new.
func (tx *Tx) reset(r *limit.Result) { r.ResetMs = longer(r.ResetMs, millis(tx.v.Ban-tx.now)) }

// strikeID identifies the strikes of a key. Checks in shadow mode have their own, so they can count the bans that
// they would cause without affecting a real one. The high bits, which select the stripe, stay the same.
func strikeID(hash uint64, shadow bool) uint64 {
	if shadow {
		return hash ^ 1
	}
	return hash
}

// countRefusal counts n refusals of a key at now, and returns how many there were within period ns. The
// caller has locked the stripe.
func (st *stripe) countRefusal(hash uint64, db uint8, now, period, n int64) int64 {
	if st.strikes == nil {
		st.strikes = new([codec.Spaces]strikes.Counts)
	}
	return st.strikes[db].Add(hash, now, period, n)
}

func (st *stripe) forgetRefusals(hash uint64, db uint8) {
	if st.strikes != nil {
		st.strikes[db].Forget(hash)
	}
}

func (o *Overlay) countRefusal(tx *Tx, shadow bool, period, n int64) int64 {
	id := strikeID(o.hash, shadow)
	s := o.counted.Strike(id, tx.db, period, n)
	if s.Forgotten || o.flushed[tx.db] {
		return s.N
	}
	if o.access == watched {
		o.again = true // others may count refusals of the key until the commit
	}
	st := o.lock(o.ks.stripeIndexOf(o.hash))
	if st == nil {
		return s.N
	}
	defer o.unlock(st)
	if st.strikes == nil {
		return s.N
	}
	return st.strikes[tx.db].Get(id, tx.now, period) + s.N
}

func (o *Overlay) forgetRefusals(tx *Tx, shadow bool) {
	o.counted.Forget(strikeID(o.hash, shadow), tx.db)
}

// clearStrikes forgets all strikes of the key that was found last.
func (tx *Tx) clearStrikes() {
	tx.b.forgetRefusals(tx, false)
	tx.b.forgetRefusals(tx, true)
}
