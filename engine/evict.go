package engine

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/limit"
)

// Receipts and reset marks are the only records that are ever evicted. Losing one can make a retry count twice or leave
// an estimate charged, but gives nobody a unit. Whoever decides chooses the victims and deletes them as any key, so
// replicas agree.
//
// The bound applies to the sum of these weights and not to the pages, because a page is freed only with its last record.
// Each is in bytes, with the record's share of the index and the dirty list.
const (
	receiptBytes = 80
	networkBytes = 240 // of the string that names a network's counter
	markBytes    = 56  // without its key
	limitBytes   = 48  // of each different limit in a table

	// requestBytes is the most that one request adds.
	requestBytes = receiptBytes + networkBytes + limitBytes
	// minReceiptMemory keeps a receipt from being its own victim.
	minReceiptMemory = 1024 * receiptBytes
)

// recordWeight is the weight of a record in a database of receipts or resets.
func recordWeight(db uint8, key []byte) int64 {
	switch {
	case db >= codec.Resets:
		return int64(markBytes + len(key) + len(key)/3) // the largest slots are a third larger than their smallest record
	case len(key) == receipt.KeyBytes:
		return receiptBytes
	case len(key) > receipt.KeyBytes:
		return networkBytes
	}
	return 0 // floors cannot be evicted, and there is at most one for each hash slot
}

// maxReceiptMemory is the bound in bytes, or 0 if there is none.
func (ks *Keyspace) maxReceiptMemory() int64 {
	if most := ks.budget.Max(); most > 0 {
		return max(most/8, minReceiptMemory)
	}
	return 0
}

// A search for victims reads whole stripes until it has seen victimSample records, and keeps the first sixteenth in
// the order of eviction. Stripes are chosen by a hash, so they are a fair sample.
const (
	victimSample = 1 << 15
	victimShare  = 16
	victimsLast  = secondNs // then they are searched again, because others have been settled since
)

// victims are the next records to evict. They are only hints: each is looked up again.
type victims struct {
	mu     sync.Mutex // taken before the lock of a stripe
	list   []victim   // the next one last
	found  int64      // when, unix ns
	stripe int        // where the next search begins
}

type victim struct {
	rank int64  // expired ones first, then settled ones, then the others, each by age
	at   int64  // of the request or the reset; 0 if it has expired
	key  []byte // of a mark; nil for a receipt
	name receipt.Name
	db   uint8

	elsewhere bool // the receipt has that flag
}

const (
	rankExpired = math.MinInt64
	rankSettled = -limit.MaxBan - 1 // plus its expiry; the rank of the others is their time
)

// overBound reports whether the receipts exceed their bound, with those of the transaction.
func (tx *Tx) overBound() bool {
	n, most := tx.ks.receipts.weight.Load(), tx.ks.maxReceiptMemory()
	if o, held := tx.b.(*Overlay); held {
		n += o.receipts.added
	}
	return most > 0 && n > most
}

// evictLater is evictReceipts for a transaction that must keep its locks until End.
func (tx *Tx) evictLater(added int64) {
	if _, held := tx.b.(*Overlay); held {
		tx.evictReceipts(added)
	} else {
		tx.unevicted += added
	}
}

// evictReceipts runs after a transaction has added up to so many bytes. It evicts up to twice as many, so that the
// receipts also follow a bound that was lowered.
func (tx *Tx) evictReceipts(added int64) {
	if tx.AbandonProbe() {
		return // the victims are shared, and the probe would use them up
	}
	left := 2 * (added + tx.unevicted)
	tx.unevicted = 0
	if !tx.overBound() {
		return
	}
	o, held := tx.b.(*Overlay)
	if held && o.access != alone { // Atomic must not lock other stripes, or run this twice
		ks, now := tx.ks, tx.now
		tx.After(func() { ks.Begin(now).evictReceipts(added) })
		return
	}
	defer tx.Select(tx.db)
	// Each search must follow some progress, or one that finds only stale victims would repeat for ever.
	for search := true; left > 0 && tx.overBound() && !(held && o.noVictims); {
		tx.b.release()
		v, ok := tx.nextVictim(&search)
		if !ok {
			if held {
				o.noVictims = true // all others are not committed yet
			}
			break
		}
		tx.Select(v.db)
		if freed := tx.evict(v); freed > 0 {
			left, search = left-freed, true
		}
	}
	tx.b.release()
}

// mayEvict reports whether a record is this shard's. Those of a slot that is moving in or has moved out are not.
func (tx *Tx) mayEvict(db uint8, key []byte) bool {
	return tx.owns == nil || tx.owns.Slots.Has(SlotOf(db, key))
}

// evict returns the bytes that it has freed: 0 if the victim has gone or changed.
func (tx *Tx) evict(v victim) (freed int64) {
	if v.key != nil {
		if !tx.mayEvict(codec.Resets, v.key) {
			return 0
		}
		return tx.evictMark(v)
	}
	name := &tx.scratch().name // the backing would make v's escape
	*name = v.name
	r, live := tx.findReceipt(name)
	switch {
	case r.At != v.at, !tx.mayEvict(codec.Receipts, name.Key()):
		return 0
	case r.Flags&receipt.Settled != 0:
		tx.tallyReceipts(receiptTally{evictedSettled: 1})
	case live:
		tx.tallyReceipts(receiptTally{evictedOpen: 1})
	}
	freed = tx.removeIn(codec.Receipts, name.Key())
	if v.elsewhere {
		freed += tx.dropNetwork(name)
	}
	return freed
}

// nextVictim searches only if search is set, and then clears it. No stripe may be locked.
func (tx *Tx) nextVictim(search *bool) (v victim, ok bool) {
	s := &tx.ks.receipts.victims
	s.mu.Lock()
	defer s.mu.Unlock()
	if *search && (len(s.list) == 0 || tx.now-s.found > victimsLast) {
		*search = false
		s.search(tx)
	}
	if n := len(s.list) - 1; n >= 0 {
		v, s.list[n], s.list = s.list[n], victim{}, s.list[:n]
		return v, true
	}
	return v, false
}

func (s *victims) search(tx *Tx) {
	ks := tx.ks
	records := int(ks.receipts.records(codec.Receipts) + ks.receipts.records(codec.Resets))
	want := max(min(records, victimSample), records/len(ks.shards))/victimShare + 1
	worst := int64(math.MaxInt64)
	keepBest := func() {
		slices.SortFunc(s.list, func(a, b victim) int { return cmp.Compare(a.rank, b.rank) })
		if len(s.list) >= want {
			clear(s.list[want:])
			s.list, worst = s.list[:want], s.list[want-1].rank
		}
	}
	o, held := tx.b.(*Overlay)
	seen, db := 0, uint8(0)
	visit := func(key []byte, value *limit.Value) {
		v, ok := victimOf(db, value, tx.now)
		seen++
		if !ok || v.rank >= worst || !tx.mayEvict(db, key) || (held && o.keys.find(ks.hash(key), db, key) >= 0) {
			return
		}
		if db >= codec.Resets {
			v.key = bytes.Clone(key)
		} else {
			copy(v.name.Key(), key)
		}
		s.list = append(s.list, v)
	}
	s.list, s.found = s.list[:0], tx.now
	for n := 0; n < len(ks.shards) && seen < victimSample; n++ {
		s.stripe = (s.stripe + 1) % len(ks.shards)
		sh := &ks.shards[s.stripe]
		sh.mu.Lock()
		for db = codec.Receipts; db < codec.Ledgers; db++ {
			for cursor, done := uint64(0), false; !done && sh.tables[db] != nil; sh.mu.Lock() {
				cursor, done = sh.tables[db].Scan(cursor, scanStep, visit)
				sh.mu.Unlock()
				if len(s.list) >= 2*want {
					keepBest()
				}
			}
		}
		sh.mu.Unlock()
	}
	keepBest()
	slices.Reverse(s.list)
}

// victimOf ranks a record of a database of receipts or resets, and reports whether it can be a victim.
func victimOf(db uint8, value *limit.Value, now int64) (v victim, ok bool) {
	v.db = (db - codec.Receipts) % Databases
	until := value.W[0]
	if db >= codec.Resets {
		// A mark of this instant still orders the requests that follow in the same one.
		v.rank, v.at, ok = value.W[1], value.W[1], value.W[1] < now
	} else if ok = value.Kind == limit.KindReceipt; ok {
		r := receipt.Of(value)
		v.rank, v.at, v.elsewhere, until = r.At, r.At, r.Flags&receipt.Elsewhere != 0, r.Until
		if r.Flags&receipt.Settled != 0 {
			v.rank = rankSettled + r.Until
		}
	}
	if until <= now {
		v.rank, v.at = rankExpired, 0
	}
	return v, ok
}
