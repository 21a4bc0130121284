package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
)

// Stats has counts of a keyspace.
type Stats struct {
	Keys      [Databases]int64 // keys that are not full
	Memory    int64            // bytes of all tables
	MaxMemory int64            // Options.MaxMemory
	Forgotten int64            // units that FORCE requested beyond the limit of a key
	Disputed  int64            // requests with a shorter window than other callers of their key keep sending
	Changed   int64            // as Keyspace.Changed
	Allowed   int64            // decisions that allowed: see limit.Counts
	Refused   int64            // decisions that refused, likewise
	Unnamed   [2]int64         // those of Allowed and Refused without a policy
	Expired   int64            // keys that were removed because they were full
	Ended     int64            // leases that expired without being released
	Policies  int              // number of policies
	Overrides int64            // number of exceptions for single keys

	Persistent [Databases]int64 // those of Keys without a TTL

	Histories int64 // keys with a history of their usage, which outlives them
	Granted   int64 // keys with grants, or with the IDs of past ones
	OpenGaps  int64 // gaps that nobody has accepted, and that concern a policy with a History
	Receipts  ReceiptStats

	// HistoryGrowth estimates how many more bytes the keys with a history take once all periods of HISTORY are stored.
	HistoryGrowth int64
}

// Stats counts at time now, unix ns, and does not change the latest time. If now is below 0, it leaves out
// everything about keys, because counting them reads all of them. It locks one stripe after another, so the
// sum is not exact while others decide.
func (ks *Keyspace) Stats(now int64) Stats {
	s := Stats{
		Memory:    ks.budget.Used(),
		MaxMemory: ks.budget.Max(),
		Forgotten: ks.forgotten.Load(),
		Disputed:  ks.conflictCount.Load(),
		Policies:  ks.policies.Load().Len(),
		Receipts:  ks.ReceiptStats(),

		HistoryGrowth: ks.historyGrowth(),
	}
	keys := now >= 0
	now = max(now, ks.Latest())
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		if i == 0 {
			s.Changed = ks.nonKeyChanges()
		}
		s.Unnamed[0] += st.allowed
		s.Unnamed[1] += st.denied
		byPolicy := st.deletedCounts
		for i := range st.counts {
			byPolicy.Add(&st.counts[i])
		}
		s.Allowed += byPolicy.Allowed + byPolicy.Shadowed
		s.Refused += byPolicy.Refused + byPolicy.Reduced + byPolicy.Banned
		s.Expired += st.expired
		s.Ended += st.ended
		for db, t := range st.tables {
			if t != nil && keys && db > codec.Overrides {
				s.Changed += int64(t.Dirty())
				if isHistoryDB(db) {
					s.Histories += int64(t.CountLive(now))
				} else if isGrantDB(db) {
					s.Granted += int64(t.CountLive(now))
				}
			} else if t != nil && keys {
				if live := int64(t.CountLive(now)); db == codec.Overrides {
					s.Overrides += live
				} else {
					s.Keys[db] += live
					s.Persistent[db] += int64(t.Persistent())
				}
				s.Changed += int64(t.Dirty())
				s.Expired += t.Swept()
				s.Ended += t.Ended()
			}
		}
		st.mu.Unlock()
	}
	if keys {
		s.OpenGaps = GapsOf(ks.Begin(0)).countUnaccepted()
	}
	s.Allowed += s.Unnamed[0]
	s.Refused += s.Unnamed[1]
	return s
}
