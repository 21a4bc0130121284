package engine

// Sweep frees the memory of buckets that are full again, and of the overrides of deleted policies. It works in small
// steps; each locks one stripe for one page of a table. It reports whether it found some, so that the caller continues sooner. No command can
// see whether a full bucket was swept.
func (ks *Keyspace) Sweep(steps int) (more bool) {
	ks.budget.Settle()
	for range steps {
		i := int(ks.sweepAt.Add(1)) & (len(ks.stripes) - 1)
		st := &ks.stripes[i]
		st.mu.Lock()
		// Read under the lock: Reset and Replace move the latest time back, and by an older reading the keys
		// written since then would look expired.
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
