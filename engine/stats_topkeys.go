package engine

import (
	"cmp"
	"slices"
)

// Heavy is a key with many decisions.
type Heavy struct {
	Key []byte // its first 256 bytes
	// Estimate is the number of recent decisions. Each counts half as much after a minute, a quarter after
	// two, and so on. The error is at most Bound. For very busy keyspaces, where only a sample is counted,
	// see package topk.
	Estimate, Bound int64
}

// Top returns the keys of the selected database with the most decisions, the highest first, at most count.
// With denied, it returns those with the most refusals; a policy in SHADOW counts what it would have refused.
// This takes a few hundred KB, however many keys there are. The counts belong to this process and are not
// saved.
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
