package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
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
//
// Counting millions of keys delays decisions, so use EstimateStats for monitoring.
func (ks *Keyspace) Stats(now int64) Stats {
	return ks.collectStats(now, func(total int64, t *table.Table, now int64) int64 { return total + int64(t.CountLive(now)) })
}

// EstimateStats is like Stats, but its work does not grow with the number of keys. Keys, Overrides, Histories and
// Granted may be estimates if a database stores more than about 2,000 records and some have expired. A count of 0
// is always exact.
func (ks *Keyspace) EstimateStats(now int64) Stats {
	s := ks.collectStats(now, func(total int64, t *table.Table, now int64) int64 {
		sample := ks.statsSampleOf(t)
		total += int64(t.EstimateLive(now, sample))
		if t.Len() > sample {
			return max(total, 1) // the sample may have missed live keys, and tools skip a database that looks empty
		}
		return total
	})
	for db, persistent := range s.Persistent {
		s.Keys[db] = max(s.Keys[db], persistent)
	}
	return s
}

// A statistic reads all records of a database that has up to about statsExact, and otherwise a sample of about
// statsSample. The standard error of an estimate is then at most 1.6% of the stored records.
const (
	statsExact  = 4096
	statsSample = 1024
)

// statsSampleOf returns how many records of one stripe's table a statistic reads.
func (ks *Keyspace) statsSampleOf(t *table.Table) int {
	// The more stripes there are, the less evenly a small database is spread, so a stripe's share has a minimum.
	shares := min(len(ks.stripes), DefaultShards)
	if t.Len() <= statsExact/shares {
		return statsExact / shares
	}
	return statsSample / shares
}

// liveCounter returns total plus the number of a table's records that expire after now.
type liveCounter func(total int64, t *table.Table, now int64) int64

// collectStats implements Stats and EstimateStats.
func (ks *Keyspace) collectStats(now int64, addLive liveCounter) Stats {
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
		if keys {
			s.addTables(st, now, addLive)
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

// addTables adds the statistics of a stripe's tables. The caller must hold the stripe's lock.
func (s *Stats) addTables(st *stripe, now int64, addLive liveCounter) {
	for db, t := range &st.tables {
		if t == nil {
			continue
		}
		space := codec.SpaceOf(uint8(db))
		switch space.Base {
		case codec.Visible:
			s.Keys[db] = addLive(s.Keys[db], t, now)
			s.Persistent[db] += int64(t.Persistent())
		case codec.Overrides:
			s.Overrides = addLive(s.Overrides, t, now)
		case codec.Ledgers:
			s.Histories = addLive(s.Histories, t, now)
		case codec.Grants:
			s.Granted = addLive(s.Granted, t, now)
		}
		s.Changed += int64(t.Dirty())
		if !space.Has(codec.Accounting) {
			s.Expired += t.Swept()
			s.Ended += t.Ended()
		}
	}
}
