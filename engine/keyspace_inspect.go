package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/loans"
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
	returned := k.findToInspect(tx, key)
	v := &tx.v
	if v.Kind == limit.None || v.Kind == limit.KindNumber || v.Kind == limit.KindData {
		return Info{}, false
	}
	r := v.Look(tx.now)
	i := Info{
		Kind: v.Kind.Algorithm(), Limit: v.Limit,
		Used: r.Limit - r.Remaining, Remaining: r.Remaining, ResetMs: r.ResetMs,
	}
	if !returned {
		i.Saved = k.findSaved().HighestBeyond(grants.WindowOf(v.Kind, &v.Limit))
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
		i.BanMs = millis(v.Ban - tx.now)
		i.ResetMs = longer(i.ResetMs, i.BanMs)
	}
	if v.Kind == limit.KindCalendar && v.W[1] != 0 {
		if !returned {
			k.openByName(tx, key)
		}
		if returned || k.findCounter(false) {
			i.Remaining += k.excess(k.counterUsage(), &v.Limit)
		}
	}
	return i, true
}

// Lease returns the lease with that id under key, or false if it does not exist or has expired.
func (tx *Tx) Lease(key, id []byte) (limit.Lease, bool) {
	tx.b.find(tx, key, false)
	return tx.v.Leases().Find(id, tx.now)
}

// Holders returns the current leases under key, at most count. The first to expire comes first.
func (tx *Tx) Holders(key []byte, count int) []limit.Lease {
	tx.b.find(tx, key, false)
	g := tx.v.Leases()
	live, _ := g.Live(tx.now)
	all := make([]limit.Lease, min(live, count))
	for i := range all {
		all[i] = g.At(g.Len() - live + i)
	}
	return all
}

// Delete removes key, which is then as new, and reports whether it held anything. The grants that a calendar quota has
// spent go with its usage and its saved counts, and under a lifetime quota all of them.
func (tx *Tx) Delete(key []byte) bool {
	var k quota
	k.openByName(tx, key)
	hadBalance := k.prepareReset()
	running := k.findCounter(false)
	hadBalance = hadBalance || len(k.findSaved()) > 0
	if running || hadBalance {
		k.finishReset()
		k.findCounter(false)
	}
	tx.clearStrikes()
	if tx.v.Kind == limit.None {
		return hadBalance
	}
	tx.markReset(key)
	tx.b.remove(tx, key)
	return true
}

// DeleteAll removes keys in one step, so that no Cut or Journal has only some of the deletions. It returns how many
// held anything.
func (tx *Tx) DeleteAll(keys [][]byte) (n int64) {
	if d, ok := tx.b.(*direct); ok && len(keys) > 1 {
		d.release()
		if len(keys) > scanStep {
			// The same key a million times must not block its neighbours.
			keys = slices.CompactFunc(slices.SortedFunc(slices.Values(keys), bytes.Compare), bytes.Equal)
		}
		l := d.beginLocking(tx)
		for _, key := range keys {
			l.add(key)
		}
		l.lockAll(tx)
		defer l.unlockKeys(tx)
	}
	for _, key := range keys {
		if tx.Delete(key) {
			n++
		}
	}
	return n
}

// FlushDB removes all keys of the selected database. If they hold usage of calendar quotas, it stores a gap.
func (tx *Tx) FlushDB() { tx.flush(int(tx.db), int(tx.db)) }

// FlushAll removes all keys of all databases.
func (tx *Tx) FlushAll() { tx.flush(0, Databases-1) }

// flush replaces the tables of the databases from first to last, with their receipts, ledgers and grants, at one instant.
func (tx *Tx) flush(first, last int) {
	GapsOf(tx).addFlush(first, last) // first, so that no crash leaves the flush without them
	o, held := tx.b.(*Overlay)
	if !held {
		tx.End()
		tx.ks.lockAll()
		defer tx.ks.unlockAll()
	}
	for _, base := range tx.ks.databaseRanges() {
		if held {
			o.flush(base+first, base+last)
		} else {
			tx.ks.flush(base+first, base+last)
		}
	}
	if !held {
		tx.ks.journalFlush(first, last)
	}
}

// Count returns the number of keys in the selected database that are not full. It counts one stripe after
// another, so the sum is not exact while others write.
func (tx *Tx) Count() int64 {
	n := int64(0)
	if tx.walkOwned(func([]byte, string) { n++ }) {
		return n
	}
	tx.eachStripe(func(st *stripe) {
		if t := st.tables[tx.db]; t != nil {
			n += int64(t.CountLive(tx.now))
		}
	})
	return n
}

// RandomKey returns one of the keys that Count counts, each as likely as the others, or nil if there is none.
// intN returns a random number from 0 to n-1.
func (tx *Tx) RandomKey(intN func(n int) int) (key []byte) {
	total := 0
	if tx.walkOwned(func(k []byte, _ string) {
		total++
		if intN(total) == 0 {
			key = append(key[:0], k...)
		}
	}) {
		return key
	}
	tx.eachStripe(func(st *stripe) {
		t := st.tables[tx.db]
		if t == nil {
			return
		}
		// Reservoir sampling, a stripe at a time.
		if live := t.CountLive(tx.now); live > 0 {
			total += live
			if n := intN(total); n < live {
				key = append(key[:0], t.NthLive(tx.now, n)...)
			}
		}
	})
	return key
}

// A cursor of Scan has the stripe above these bits, and the position in its table below.
const cursorBits = 40

// scanStep is how many slots of a table are read while it is locked. scanPlaces is how many a step of Scan
// reads to find a few keys, which takes a fraction of a millisecond.
const (
	scanStep   = 256
	scanPlaces = 16384
)

// Scan reads the selected database in steps. Begin with cursor 0, and continue with the result until that is
// 0. A step calls f with about count keys that are not full, or fewer if they are far apart. f must not keep
// key or use tx. Scan shows every key that exists the whole time at least once. It may miss keys that come or
// go meanwhile. A cursor that did not come from Scan starts anywhere, or ends.
func (tx *Tx) Scan(cursor uint64, count int, f func(key []byte, typeName string)) (next uint64) {
	tx.End()
	left := max(count, 1)
	visit := func(key []byte, v *limit.Value) {
		if v.Expiry() > tx.now && tx.has(key) {
			f(key, typeName(v))
			left--
		}
	}
	// Limits the slots that are read, so that a walk past empty ones also ends.
	places := max(scanPlaces, 4*left)
	i, at := cursor>>cursorBits, cursor&(1<<cursorBits-1)
	for ; i < uint64(len(tx.ks.stripes)); i, at = i+1, 0 {
		for done := false; !done; {
			if left <= 0 || places <= 0 {
				return i<<cursorBits | at
			}
			steps := min(left, scanStep)
			places -= steps
			at, done = tx.scanStripe(int(i), at, steps, visit)
		}
	}
	return 0
}

// scanStripe reads a few slots of one stripe's table.
func (tx *Tx) scanStripe(i int, at uint64, steps int, visit func([]byte, *limit.Value)) (next uint64, done bool) {
	tx.shared.walks++
	st := tx.b.lock(i)
	if st == nil {
		return 0, true
	}
	defer tx.b.unlock(st)
	if t := st.tables[tx.db]; t != nil {
		return t.Scan(at, steps, visit)
	}
	return 0, true
}
