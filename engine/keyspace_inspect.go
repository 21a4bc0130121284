package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/loans"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// The reads in this file use the time of the transaction, but are not decisions: they do not advance the
// latest time.

// Kind returns the kind of value under key, or limit.None.
func (tx *Tx) Kind(key []byte) limit.Kind {
	tx.b.find(tx, key, false)
	return tx.v.Kind.Algorithm()
}

// StoredLimit returns a counter's algorithm and stored limit, or limit.None if key holds no counter.
func (tx *Tx) StoredLimit(key []byte) (limit.Kind, limit.Params) {
	if k := tx.Kind(key); k != limit.KindNumber && k != limit.KindData {
		return k, tx.v.Limit
	}
	return limit.None, limit.Params{}
}

// Expiry returns when the key will expire if it is not charged again, in unix ns. ok is false if the key is missing
// or already expired.
func (tx *Tx) Expiry(key []byte) (at int64, ok bool) {
	tx.b.find(tx, key, false)
	if isLifetime(&tx.v) {
		return Forever, true
	}
	return tx.v.Expiry(), tx.v.Kind != limit.None
}

// Info describes a key, for Inspect.
type Info struct {
	Kind      limit.Kind
	Limit     limit.Params // the limit stored with the counter
	Used      int64        // units, rounded up
	Remaining int64        // units, rounded down; Used + Remaining is the limit, except with grants after a downgrade
	ResetMs   int64        // time until the key is fully reset, rounded up; −1 means never
	Entries   int          // number of unexpired entries in a sliding log
	Leases    int          // number of unexpired leases
	BanMs     int64        // time until the ban ends, rounded up; 0 if not banned
	Loans     int          // number of a bucket's unexpired loans that hold tokens
	Lent      int64        // tokens held by loans; included in Used
	Saved     int64        // highest usage that was saved when the key's calendar quota changed to a shorter period or another algorithm
}

// Inspect describes the limiter under key, using its stored limit. It returns false if the key holds no limiter.
func (tx *Tx) Inspect(key []byte) (Info, bool) {
	var k quota
	restored := k.findForInspect(tx, key)
	v := &tx.v
	if v.Kind == limit.None || v.Kind == limit.KindNumber || v.Kind == limit.KindData {
		return Info{}, false
	}
	r := v.Look(tx.now)
	i := Info{
		Kind: v.Kind.Algorithm(), Limit: v.Limit,
		Used: r.Limit - r.Remaining, Remaining: r.Remaining, ResetMs: r.ResetMs,
	}
	if !restored {
		i.Saved = k.findSavedCounts().HighestBeyond(grants.WindowOf(v.Kind, &v.Limit))
	}
	switch v.Kind {
	case limit.KindLog:
		i.Entries = limit.WindowLimitOf(v.Limit).LiveLog(v.Log(), tx.now)
	case limit.KindLeases:
		i.Leases, _ = v.Leases().Live(tx.now)
	case limit.KindLoans:
		w := loans.Open(v, v.Limit, tx.now)
		for _, l := range w.Loans() {
			i.Loans += int(min(l.Tokens(), 1))
		}
		i.Lent = w.Lent()
	}
	if v.Ban > 0 {
		i.BanMs = ceilMillis(v.Ban - tx.now)
		i.ResetMs = longerWait(i.ResetMs, i.BanMs)
	}
	if v.Kind == limit.KindCalendar && view.Quota(v).StoresOverage() {
		if !restored {
			k.loadByKey(tx, key)
		}
		if restored || k.findCounter(false) {
			i.Remaining += k.excessAfterDowngrade(k.counterUsage(), &v.Limit)
		}
	}
	return i, true
}

// Exists reports whether key holds anything.
func (tx *Tx) Exists(key []byte) bool { return tx.Kind(key) != limit.None }

// Memory returns roughly how many bytes key and its value need, or 0 if it holds nothing.
func (tx *Tx) Memory(key []byte) int {
	tx.b.find(tx, key, false)
	switch {
	case tx.v.Kind == limit.None:
		return 0
	case tx.v.Object != nil:
		return recordBytes + len(key) + tx.v.Object.Bytes()
	}
	return recordBytes + len(key)
}
