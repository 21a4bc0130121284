package engine

// Sweeping a page reads all its records, however few have expired, and a large keyspace always has some expired
// records. Sweep therefore asks for more calls only while at least 1/toleratedExpired of the records have expired, or
// less than 1/sweepHeadroom of a memory limit is free.
const (
	toleratedExpired = 16
	sweepHeadroom    = 8
)

// sweepSample is the number of records of a table from which a step estimates the expired share. The swept page
// alone would mislead, because short-lived keys cluster in pages of their own.
const sweepSample = 16

// Sweep frees expired keys, such as fully refilled buckets, and the overrides of deleted policies. Each step locks
// one stripe and sweeps one page of each of its tables. Sweep returns true if it found enough work that the caller
// should call it again sooner. Commands behave the same whether or not an expired key has been swept.
func (ks *Keyspace) Sweep(steps int) (more bool) {
	ks.budget.Settle()
	var stored, expired int64 // in the tables that had something to free
	for range steps {
		i := int(ks.sweepAt.Add(1)) & (len(ks.stripes) - 1)
		st := &ks.stripes[i]
		st.mu.Lock()
		// Read the time under the lock. Reset and Replace move it backwards, so a stale value would make the keys
		// written since then look expired.
		now := ks.Latest()
		for _, t := range &st.tables {
			if t == nil {
				continue
			}
			before := t.Len()
			if t.SweepPage(now) > 0 {
				stored += int64(before)
				expired += int64(before - t.EstimateLive(now, sweepSample))
			}
		}
		st.clearOverdraft(ks)
		st.mu.Unlock()
	}
	ks.historySweeper.step(ks)
	more = expired > 0 && (expired >= stored/toleratedExpired || ks.isNearlyFull())
	return ks.reapOrphans(steps) || more
}

// isNearlyFull reports whether keys or receipts are near their memory limit. Expired records count towards both
// limits, and so could cause new keys to be rejected or live receipts to be evicted.
func (ks *Keyspace) isNearlyFull() bool {
	return lacksHeadroom(ks.UsedMemory(), ks.MaxMemory()) || lacksHeadroom(ks.receipts.weight.Load(), ks.maxReceiptMemory())
}

func lacksHeadroom(usedBytes, maxBytes int64) bool {
	return maxBytes > 0 && maxBytes-usedBytes < maxBytes/sweepHeadroom
}
