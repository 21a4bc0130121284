package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
)

// Stats holds the statistics of a keyspace.
type Stats struct {
	Keys      [Databases]int64 // unexpired keys per database
	Memory    int64            // bytes used by the tables, excluding Receipts.Memory
	MaxMemory int64            // Options.MaxMemory
	Forgotten int64            // units of FORCE charges that were dropped because they exceeded a counter's maximum debt
	Disputed  int64            // requests in a limit conflict, where callers keep sending different windows for one key
	Changed   int64            // as Keyspace.Changed
	Allowed   int64            // allowed decisions: see limit.Counts
	Refused   int64            // denied decisions: see limit.Counts
	Unnamed   [2]int64         // the parts of Allowed and Refused that used no policy
	Expired   int64            // keys removed because they had expired or fully refilled
	Ended     int64            // leases that expired without being released
	Policies  int              // number of policies
	Overrides int64            // number of keys with overrides

	Persistent [Databases]int64 // keys without a TTL, per database

	Histories int64 // keys with a usage history, even if their counter has expired
	Granted   int64 // keys that have grants, or still remember the IDs of past grants
	OpenGaps  int64 // unaccepted usage gaps that affect a billed policy
	Receipts  ReceiptStats

	// HistoryGrowth estimates the additional bytes that the existing usage histories will need once they hold all
	// the periods that HISTORY retains.
	HistoryGrowth int64
}

// Stats returns the statistics at time now, in unix ns, without advancing Latest. If now is negative, it omits the
// statistics that require reading every key, and Changed, Expired and Ended are incomplete. Stats locks one stripe
// at a time, so the totals are approximate under concurrent decisions.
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
