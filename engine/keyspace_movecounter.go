package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/loans"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// MoveCounter atomically copies a bucket, window or log to each empty destination key, and deletes the source. It
// does nothing if no destination is empty or if any key is on another shard. The memory limit does not apply,
// because the source is freed. It returns the number of keys and log entries written.
func (tx *Tx) MoveCounter(from []byte, to ...[]byte) (written int, err error) {
	if !tx.ownsKey(from) || !tx.Exists(from) || slices.ContainsFunc(to, func(key []byte) bool { return !tx.ownsKey(key) }) {
		return 0, nil
	}
	keys := []Request{{Key: from}}
	for _, key := range to {
		keys = append(keys, Request{Key: key})
	}
	tx.lockRequests(keys)
	defer tx.unlockTogether()
	tx.b.find(tx, from, true)
	v := tx.v
	if v.Kind == limit.KindLoans { // write off the loans, because borrowers know only the old key
		w := loans.Open(&v, v.Limit, tx.now)
		v.Kind, v.Object = limit.KindBucket, nil
		v.SetBucket(w.WriteOff())
		if v.Expiry() <= tx.now {
			return 0, nil
		}
	}
	if v.Kind == limit.None || (v.Kind > limit.KindLog && v.Kind != limit.KindCalendar) {
		return 0, nil
	}
	if err := tx.b.reserveMemory(0); err != nil {
		return 0, err
	}
	for _, key := range to {
		tx.b.find(tx, key, true)
		if tx.v.Kind != limit.None {
			continue
		}
		if err := tx.putCounterCopy(key, &v); err != nil {
			return written, err
		}
		written += 1 + v.Log().Len()
	}
	if written > 0 {
		tx.b.find(tx, from, true)
		tx.markReset(from)
		tx.b.remove(tx, from)
	}
	return written, nil
}

// putCounterCopy stores a copy of v under key, which must be empty and must be the last key looked up.
func (tx *Tx) putCounterCopy(key []byte, v *limit.Value) error {
	if v.Kind != limit.KindLog {
		tx.v = *v
		return tx.b.put(tx, key)
	}
	for i := range v.Log().Len() {
		at, cost := v.Log().At(i)
		if at+view.Period(v.Limit) <= tx.now {
			continue
		}
		tx.change = limit.Change{Log: limit.LogChange{At: at, Cost: cost}}
		if err := tx.changeObject(key, v.Kind, v.Limit); err != nil {
			return err
		}
		tx.b.find(tx, key, true)
	}
	return nil
}
