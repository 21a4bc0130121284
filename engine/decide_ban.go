package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/strikes"
	"github.com/stint-dev/stint/engine/limit"
)

// denyBanned sets the reason and updates the statistics for a decision that returned bannedError.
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

// waitsForSlot reports whether the caller waits for a slot of a concurrency limit. Such a caller checks when a slot
// looks free, and a denial only means that another waiter was faster, so the denial does not count towards a ban.
func (r *Request) waitsForSlot() bool { return r.MaxWait > 0 && r.Policy.Kind == limit.KindLeases }

// countTowardsBan adds n strikes (denials) to the key. Once the key reaches p.Ban.After strikes, it is banned and d
// is updated to report the ban. If there is no memory to store the ban, the key is not banned.
func (tx *Tx) countTowardsBan(p *Policy, key []byte, d *Decision, n int64) {
	if tx.b.addStrikes(tx, p.Shadow, p.Ban.Within, n) < p.Ban.After {
		return
	}
	if p.Shadow {
		// In shadow mode, only count the ban, so that no key is already banned when enforcement begins.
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

// Ban denies all requests for a key under p for the next length ns, which must be within limit.MinPeriod …
// limit.MaxPeriod. The ban is enforced only if p has bans enabled. The ban is stored with the key, so deleting the
// key ends the ban. Errors: ErrOOM, ErrKey, ErrTooLarge.
func (tx *Tx) Ban(p *Policy, key []byte, length int64) error {
	tx.b.find(tx, key, false)
	v := &tx.v
	var conversion *counterConversion
	if v.Kind.Algorithm() != p.Kind {
		conversion = beginConversion(tx, p.Kind, &p.Limit)
		if v.Kind != limit.None {
			tx.markReset(key)
			tx.b.discardFoundValue()
		}
		*v = limit.Value{Kind: p.Kind, Limit: p.At(tx.now)}
	}
	v.Ban = tx.now + length
	err := tx.withMemoryReserve(func() error { return tx.b.put(tx, key) })
	if err == nil && conversion != nil {
		conversion.saveCount(tx, key, nil)
	}
	return err
}

// Unban lifts a key's ban without changing its usage, and reports whether the key was banned. Errors: ErrOOM,
// ErrTooLarge.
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

// countBan adds one ban to p's statistics.
func (tx *Tx) countBan(p *Policy) {
	if !tx.ks.statsOff {
		tx.b.policyCounts(p).Bans++
	}
}

// bannedError signals to Limit that the key is banned. It is a type rather than a sentinel value because a type
// assertion needs no function call.
type bannedError struct{}

func (bannedError) Error() string { return "the key is banned" }

// banResult returns the result for a request that is denied only by a ban. The ban ends at until, and the key's
// whole state expires at expiry.
func banResult(until, expiry, admit, now int64) limit.Result {
	r := limit.Result{Limit: admit, WaitMs: ceilMillis(until - now), ResetMs: ceilMillis(expiry - now)}
	if expiry == limit.LifetimeEnd {
		r.ResetMs = -1
	}
	return r
}

// resultForBannedKey returns the denial for the banned key in tx.v, with a wait that covers both the ban and the
// limit. It changes no state.
func (tx *Tx) resultForBannedKey(q *request) limit.Result {
	v := &tx.v
	r := banResult(v.Ban, v.Expiry(), q.Admit, tx.now)
	if v.Kind.Algorithm() == q.Kind && v.Expiry() == v.Ban {
		// The counter expires no later than the ban, so the limit adds no wait.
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

// restoreBan stores a key's ban again after its value has changed kind, because the table drops the ban on such a
// change.
func (tx *Tx) restoreBan(key []byte, until int64) error {
	tx.b.find(tx, key, true)
	if tx.v.Kind == limit.None || until <= tx.now {
		return nil
	}
	tx.v.Ban = until
	return tx.withMemoryReserve(func() error { return tx.b.put(tx, key) })
}

// extendResetToBanEnd raises r.ResetMs to at least the remaining time of the ban in tx.v.
func (tx *Tx) extendResetToBanEnd(r *limit.Result) {
	r.ResetMs = longerWait(r.ResetMs, ceilMillis(tx.v.Ban-tx.now))
}

// strikeID returns the ID under which a key's strikes (denials towards a ban) are counted. Shadow mode uses a
// separate ID, so that it can count would-be bans without contributing to a real ban. The high bits, which select
// the stripe, stay the same.
func strikeID(hash uint64, shadow bool) uint64 {
	if shadow {
		return hash ^ 1
	}
	return hash
}

// addStrikes adds n strikes to a key at time now, and returns the key's total in the current fixed window of period
// ns. The caller must hold the stripe's lock.
func (st *stripe) addStrikes(hash uint64, db uint8, now, period, n int64) int64 {
	if st.strikes == nil {
		st.strikes = new([codec.TotalDatabases]strikes.Counts)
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
		o.mustRetry = true // rerun under locks: other transactions could add strikes before the commit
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

// clearStrikes resets both the real and the shadow-mode strikes of the last key looked up.
func (tx *Tx) clearStrikes() {
	tx.b.resetStrikes(tx, false)
	tx.b.resetStrikes(tx, true)
}
