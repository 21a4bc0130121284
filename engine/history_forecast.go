package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// growthForecast is a cached estimate of Stats.HistoryGrowth, with the inputs used to compute it.
type growthForecast struct {
	growth   int64 // bytes
	at, used int64 // when the forecast was made (wall-clock unix ns), and the bytes in use then
	policies *policy.Set
}

// A forecast is cached for forecastTTL, unless the policies change or memory use changes by more than
// 1/forecastDrift.
const (
	forecastTTL   = minuteNs
	forecastDrift = 32
)

// unprovenPeriods is how many periods the forecast assumes a new key stays active, until it has data on how often
// new keys return. With daily periods, the forecast thus looks a month ahead, and has real data within days. With
// monthly periods, it can warn of a memory shortage in the first month.
const unprovenPeriods = 31

// historyGrowth computes Stats.HistoryGrowth. The caller must not hold a stripe lock.
func (ks *Keyspace) historyGrowth() int64 {
	if !ks.usesReceiptsOrHistory.Load() {
		return 0
	}
	ks.forecasting.Lock()
	defer ks.forecasting.Unlock()
	next := growthForecast{at: max(ks.Latest()-max(ks.Ahead(), 0), 0), used: ks.budget.Used(), policies: ks.policies.Load()}
	if ks.forecast.isReusableFor(&next) {
		return ks.forecast.growth
	}
	for db := range uint8(Databases) {
		next.growth += next.sampleGrowth(ks, db)
	}
	ks.forecast = next
	return next.growth
}

func (f *growthForecast) isReusableFor(next *growthForecast) bool {
	recent := next.at >= f.at && next.at-f.at < forecastTTL
	return recent && f.policies == next.policies && max(next.used-f.used, f.used-next.used) <= f.used/forecastDrift
}

// sampleGrowth estimates the growth of a database's histories, in bytes.
func (f *growthForecast) sampleGrowth(ks *Keyspace, db uint8) int64 {
	var all, seen, sum int64
	tallies := map[*Policy]*growthSample{}
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		if t := st.tables[codec.Ledgers+db]; t != nil {
			all += int64(t.Len())
			t.Sample(historySample/len(ks.stripes), func(key []byte, v *limit.Value) {
				seen++
				counters := st.tables[db]
				hasCounter := counters != nil && counters.Find(ks.hash(key), key) != table.NoRef
				if l, ok := v.Object.(*usagehistory.Stored); ok {
					f.addKey(tallies, key, l, hasCounter)
				}
			})
		}
		st.mu.Unlock()
	}
	for _, t := range tallies {
		sum += t.expectedGrowth()
	}
	return sum * all / max(seen, 1)
}

// growthSample aggregates the sampled keys of one policy. A newcomer is a key with only one recorded period, which
// may be a regular customer or a one-time key.
type growthSample struct {
	older, returned int64 // number of keys whose first period ended over a period ago, and how many of them were used again
	newcomers       int64

	// Expected growth in bytes. regular is for keys with several periods. lasting is for the newcomers if they stay
	// active indefinitely, and unproven if they stay active for unprovenPeriods.
	regular, lasting, unproven int64
}

// expectedGrowth returns the growth in bytes, assuming that newcomers return at the same rate as older keys did.
// Each older key is evidence for only one newcomer, so that a few trial keys do not determine the forecast for all
// customers.
func (t *growthSample) expectedGrowth() int64 {
	share := float64(t.returned) / float64(max(t.older, 1))
	proven := min(float64(t.older)/float64(max(t.newcomers, 1)), 1)
	lasting := float64(proven * share * float64(t.lasting)) // the conversions prevent a fused multiply-add
	unproven := float64((1 - proven) * float64(t.unproven))
	return t.regular + int64(lasting+unproven)
}

// addKey adds a key's future growth to its policy's sample, assuming that the key will be active in the same
// fraction of periods as it has been so far.
func (f *growthForecast) addKey(tallies map[*Policy]*growthSample, key []byte, packed *usagehistory.Stored, hasCounter bool) {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := f.policies.Get(name)
	if p == nil || p.History == 0 {
		return
	}
	t := tallies[p]
	if t == nil {
		t = new(growthSample)
		tallies[p] = t
	}
	var l usagehistory.Ledger
	packed.Unpack(&l)
	first := l.First()
	stored := int64(l.CountPast())
	if f.endedLongAgo(first.Start, first.End) {
		t.older++
		t.returned += min(stored, 1)
	}
	if f.endedLongAgo(first.Start, l.Period.End) {
		return // the key is no longer active
	}
	period := view.Period(p.Limit)
	active := l.Period.End - first.Start
	idle := max(f.at-l.Period.End, 0)
	elapsed := max((active+period/2)/period+idle/period, stored+1)
	kept := min(int64(p.History)+spareHistory, limit.MaxPeriod/period) * (stored + 1) / elapsed
	growthTo := func(periods int64) int64 {
		growth := max(periods-stored, 0) * int64(packed.GrowBy(&limit.Change{}))
		if !hasCounter {
			growth += int64(recordBytes + len(key))
		}
		return growth
	}
	if stored > 0 {
		t.regular += growthTo(kept)
		return
	}
	t.newcomers++
	t.lasting += growthTo(kept)
	t.unproven += growthTo(min(kept, unprovenPeriods))
}

// endedLongAgo reports whether the time since end exceeds the length of the interval from start to end. A margin of
// one eighth allows for months of different lengths.
func (f *growthForecast) endedLongAgo(start, end int64) bool {
	return f.at-end > (end-start)+(end-start)/8
}
