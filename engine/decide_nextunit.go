package engine

import "github.com/stint-dev/stint/engine/limit"

// HasNextUnit reports whether NextUnitMs applies to an algorithm. The other algorithms' replies imply that time.
func HasNextUnit(k limit.Kind) bool { return k == limit.KindSliding || k == limit.KindLog }

// NextUnitMs returns the time until a sliding window or log has more than remaining units under the limit of p. The
// result is 0 if that never happens, or if the key does not have exactly that many units now. NextUnitMs ignores
// overrides and bans, and changes nothing.
func (tx *Tx) NextUnitMs(p *Policy, key []byte, remaining int64) int64 {
	tx.b.find(tx, key, false)
	q := request{replace: true}
	q.Kind, q.Limit, q.Admit, q.Cost, q.Mode = p.Kind, p.Limit, p.Admits(), max(0, remaining)+1, limit.Peek
	var r limit.Result
	var err error
	switch tx.v.Kind {
	case limit.None:
		return 0
	case p.Kind:
		r, _, err = q.Decide(&tx.v, &tx.change, tx.now)
	default: // the policy had another algorithm when the key was last charged
		r, err = tx.convertAndDecide(key, &q)
	}
	if err != nil || r.Remaining != remaining {
		return 0
	}
	return max(r.WaitMs, 0)
}
