package engine

import "github.com/stint-dev/stint/engine/limit"

// HasNextUnit reports whether NextUnitMs applies to an algorithm. The other algorithms' replies imply that time.
func HasNextUnit(k limit.Kind) bool { return k == limit.KindSliding || k == limit.KindLog }

// NextUnitMs returns the time until a sliding window or log has more than remaining units under the limit of p. The
// result is 0 if that never happens, or if the key does not have exactly that many units now. NextUnitMs ignores
// overrides and bans, and changes nothing.
func (tx *Tx) NextUnitMs(p *Policy, key []byte, remaining int64) int64 {
	tx.b.find(tx, key, false)
	if tx.v.Kind != p.Kind {
		return 0
	}
	q := limit.Request{Kind: p.Kind, Limit: p.Limit, Admit: p.Admits(), Cost: max(0, remaining) + 1, Mode: limit.Peek}
	r, _, err := q.Decide(&tx.v, &tx.change, tx.now)
	if err != nil || r.Remaining != remaining {
		return 0
	}
	return max(r.WaitMs, 0)
}
