package engine

import (
	"cmp"
	"slices"
)

// Heavy is a heavy hitter: a key with many recent decisions.
type Heavy struct {
	Key []byte // truncated to 256 bytes
	// Estimate is the number of recent decisions, decayed with a half-life of one minute. Its error is at most
	// Bound. Very busy keyspaces count only a sample: see package topk.
	Estimate, Bound int64
}

// Top returns up to count keys of the selected database with the most decisions, highest first. If denied is set,
// it ranks by denials, including would-be denials in shadow mode. The tracking takes a few hundred KB regardless of
// the number of keys. The counts are local to this process and are not persisted.
func (tx *Tx) Top(denied bool, count int) []Heavy {
	var all []Heavy
	tx.eachStripe(func(st *stripe) {
		st.topKeys.Top(tx.now, denied, func(db uint8, key []byte, estimate, bound int64) {
			if db == tx.db && estimate > 0 {
				all = append(all, Heavy{slices.Clone(key), estimate, bound})
			}
		})
	})
	slices.SortFunc(all, func(a, b Heavy) int {
		return cmp.Or(cmp.Compare(b.Estimate, a.Estimate), slices.Compare(a.Key, b.Key))
	})
	return all[:min(len(all), count)]
}
