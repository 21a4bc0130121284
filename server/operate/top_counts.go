package operate

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/server/resp"
)

// TOP DENIED samples the checks, so after a burst it can miss a key, or overestimate one many times over. REFUSALS
// counts every denial, by minute. This file corrects the former with the latter.

// maxDegradedHistories is how many keys' denial histories are read while a node is missing. Each query can wait half
// a second for that node.
const maxDegradedHistories = 3

// TopWithCounts is like Top, but its list of denied keys is for people to read. An estimate that is mostly sampling
// error gives way to Rate.Denials, and recently denied keys that the sample has missed fill the spare rows.
func TopWithCounts(ctx context.Context, s Server) (*TopKeys, error) {
	return readTopOfLiveShards(ctx, s, true)
}

// denialRecord is a row of a REFUSALS reply: the denials of one key in one minute.
type denialRecord struct {
	key     string // escaped; set only by REFUSALS FIND
	startMs int64
	count   int64
	shadow  bool
}

func parseDenialRecords(r resp.Reply) (records []denialRecord) {
	for _, item := range itemAt(r, 1).Items {
		f := parseFields(item)
		records = append(records, denialRecord{
			key: Escape(f.text("key")), startMs: f.number("minute") * 1000, count: f.number("refused"), shadow: f.text("reason") == "shadow",
		})
	}
	return records
}

// decayedCount returns the count with the half-life of TOP's estimates, as if the denials were in the middle of the
// minute.
func (d denialRecord) decayedCount(nowMs int64) float64 {
	ageMs := max(0, nowMs-d.startMs-minuteMs/2)
	return float64(d.count) * math.Exp2(-float64(ageMs)/minuteMs)
}

// appendUnsampledKeys appends a row without a rate for each key of latest that rates lacks, the most denied first, up
// to deniedCount rows in all. Like TOP, it omits a key whose count has decayed to zero.
func appendUnsampledKeys(rates []Rate, latest []denialRecord, nowMs int64) []Rate {
	sampled := map[string]bool{}
	for _, key := range unescapeRateKeys(rates) {
		sampled[key] = true
	}
	mostDeniedFirst := func(a, b denialRecord) int { return cmp.Compare(b.decayedCount(nowMs), a.decayedCount(nowMs)) }
	for _, d := range slices.SortedStableFunc(slices.Values(latest), mostDeniedFirst) {
		key := Unescape(d.key)
		truncated := key[:min(len(key), maxTopKeyLen)]
		recent := math.Round(d.decayedCount(nowMs)) > 0
		if recent && !sampled[truncated] && len(rates) < deniedCount {
			rates = append(rates, Rate{Key: d.key})
		}
	}
	return rates
}

// countUncertainRates gives an exact count to each row that has no rate, or one below twice its error bound, and
// ranks the rows again. latest holds the last record of the recently denied keys. degraded means that a node is not
// responding.
func countUncertainRates(ctx context.Context, s Server, rates []Rate, latest []denialRecord, nowMs int64, degraded bool) ([]Rate, error) {
	var uncertain []*Rate
	var commands [][]string
	for i, r := range rates {
		if r.PerMinute == 0 || r.PerMinute < 2*r.ErrorPerMinute {
			uncertain = append(uncertain, &rates[i])
			commands = append(commands, []string{"REFUSALS", Unescape(r.Key), "COUNT", strconv.Itoa(recentMinutes + 1)})
		}
	}
	if degraded {
		commands = commands[:min(len(commands), maxDegradedHistories)]
	}
	var histories []resp.Reply
	for chunk := range slices.Chunk(commands, topCount) { // each query is a round trip between nodes, and a pipeline has one timeout
		replies, err := sendBestEffort(ctx, s, chunk...)
		if err != nil {
			return nil, err
		}
		histories = append(histories, replies...)
	}
	for i, r := range uncertain {
		if i < len(histories) {
			r.countDenials(parseDenialRecords(histories[i]), nowMs)
		} else if last := slices.IndexFunc(latest, func(d denialRecord) bool { return d.key == r.Key }); last >= 0 {
			r.countDenials(latest[last:last+1], nowMs)
		}
	}
	rates = slices.DeleteFunc(rates, func(r Rate) bool { return r.PerMinute == 0 && r.Denials == 0 })
	slices.SortStableFunc(rates, func(a, b Rate) int { return cmp.Compare(b.PerMinute, a.PerMinute) })
	return rates, nil
}

// countDenials sets r.Denials from the key's records, which have the latest first, and derives the rate from the same
// records. The estimate stays if no record is recent, as for a user who may not run REFUSALS.
func (r *Rate) countDenials(records []denialRecord, nowMs int64) {
	decayed := 0.0
	for _, d := range records {
		recent := d.startMs >= nowMs-(recentMinutes+1)*minuteMs
		if recent && d.shadow == r.Shadow {
			r.Denials += d.count
			r.DenialsSinceMs = d.startMs
			decayed += d.decayedCount(nowMs)
		}
	}
	if r.Denials > 0 {
		r.PerMinute = int64(math.Round(decayed * math.Ln2))
		r.ErrorPerMinute = 0
	}
}
