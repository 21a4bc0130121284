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

// StoredLimit returns the algorithm of a counter and the limit that it remembers, or limit.None if key holds no counter.
func (tx *Tx) StoredLimit(key []byte) (limit.Kind, limit.Params) {
	if k := tx.Kind(key); k != limit.KindNumber && k != limit.KindData {
		return k, tx.v.Limit
	}
	return limit.None, limit.Params{}
}

// Expiry returns when the key will be as new if nothing else is taken, unix ns. ok is false if it already is.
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
	Limit     limit.Params // of the last decision that consumed
	Used      int64        // units, rounded up
	Remaining int64        // units, rounded down; with Used it adds up to the limit, unless grants follow a downgrade
	ResetMs   int64        // until the key is as new, rounded up; −1: never
	Entries   int          // of a sliding log, without expired ones
	Leases    int          // without expired ones
	BanMs     int64        // until the end of a ban, rounded up; 0: no ban
	Loans     int          // of a bucket: those with tokens that have not expired
	Lent      int64        // their tokens, which are a part of Used
	Saved     int64        // the highest count of a calendar quota that the key has left for a shorter period or another algorithm
}

// Inspect describes what key holds, under the limit it remembers. It returns false if the key holds nothing.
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
