package engine

// Sweep frees expired keys, such as fully refilled buckets, and the overrides of deleted policies. Each step locks
// one stripe and sweeps one page of each of its tables. Sweep returns true if it found work, in which case the
// caller should call it again sooner. Commands behave the same whether or not an expired key has been swept.
func (ks *Keyspace) Sweep(steps int) (more bool) {
	ks.budget.Settle()
	for range steps {
		i := int(ks.sweepAt.Add(1)) & (len(ks.stripes) - 1)
		st := &ks.stripes[i]
		st.mu.Lock()
		// Read the time under the lock. Reset and Replace move it backwards, so a stale value would make the keys
		// written since then look expired.
		now := ks.Latest()
		for _, t := range &st.tables {
			if t != nil && t.SweepPage(now) > 0 {
				more = true
			}
		}
		st.clearOverdraft(ks)
		st.mu.Unlock()
	}
	ks.historySweeper.step(ks)
	return ks.reapOrphans(steps) || more
}
