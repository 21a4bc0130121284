package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// forecast is an estimate of Stats.HistoryGrowth, with what it was based on.
type forecast struct {
	growth   int64 // bytes
	at, used int64 // the time on the wall clock, unix ns, and the memory in use
	policies *policy.Set
}

// A forecast is reused for forecastLife, unless the policies change, or the memory by more than 1/forecastDrift.
const (
	forecastLife  = minuteNs
	forecastDrift = 32
)

// historyGrowth returns Stats.HistoryGrowth. No stripe may be locked.
func (ks *Keyspace) historyGrowth() int64 {
	if !ks.accounts.Load() {
		return 0
	}
	next := forecast{at: max(ks.Latest()-max(ks.Ahead(), 0), 0), used: ks.budget.Used(), policies: ks.policies.Load()}
	if last := ks.forecast.Load(); last != nil && last.holdsFor(&next) {
		return last.growth
	}
	for db := range uint8(Databases) {
		next.growth += next.sampleGrowth(ks, db)
	}
	ks.forecast.Store(new(next))
	return next.growth
}

func (f *forecast) holdsFor(next *forecast) bool {
	recent := next.at >= f.at && next.at-f.at < forecastLife
	return recent && f.policies == next.policies && max(next.used-f.used, f.used-next.used) <= f.used/forecastDrift
}

// sampleGrowth estimates the growth of a database's histories from those with the lowest hashes, a fair sample.
func (f *forecast) sampleGrowth(ks *Keyspace, db uint8) int64 {
	var all, seen, sum int64
	var v limit.Value
	for i := range ks.shards {
		sh := &ks.shards[i]
		sh.mu.Lock()
		t := sh.tables[codec.Ledgers+db]
		if t != nil {
			all += int64(t.Len())
		}
		if t != nil && seen < historySample {
			t.KeysIn(0, t.RangeEnd(0), func(key []byte) {
				seen++
				hash := ks.hash(key)
				t.Get(hash, key, &v)
				counters := sh.tables[db]
				hasCounter := counters != nil && counters.Find(hash, key) != table.NoRef
				if l, ok := v.Object.(*usagehistory.Ledger); ok {
					sum += f.growthOf(key, l, hasCounter)
				}
			})
		}
		sh.mu.Unlock()
	}
	return sum * all / max(seen, 1)
}

// growthOf returns the bytes that a key has yet to take, if it goes on using the same share of the periods.
func (f *forecast) growthOf(key []byte, l *usagehistory.Ledger, hasCounter bool) int64 {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := f.policies.Get(name)
	if p == nil || p.History == 0 {
		return 0
	}
	first, stored := l.Period.Start, int64(len(l.Past()))
	if stored > 0 {
		first = l.Past()[0].Start
	}
	active, idle := l.Period.End-first, max(f.at-l.Period.End, 0)
	if idle > active+active/8 { // it has left; the margin is for months of different lengths
		return 0
	}
	period := p.Limit.C
	elapsed := max((active+period/2)/period+idle/period, stored+1)
	kept := min(int64(p.History)+spareHistory, limit.MaxPeriod/period) * (stored + 1) / elapsed
	growth := max(ledgerBytes(key, kept)-ledgerBytes(key, stored), 0)
	if !hasCounter {
		growth += int64(recordBytes + len(key))
	}
	return growth
}
