package engine

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// firstCellTime is the lowest number accepted as a redis-cell timestamp: September 2001, in unix ns.
const firstCellTime = 1_000_000_000 * secondNs

// AdoptCell converts a redis-cell key, as copied by stint import, into a token bucket with the limit l. redis-cell
// stores the time at which the bucket is full (the GCRA theoretical arrival time) in a string that expires at the
// same time. AdoptCell uses the key's expiry, because the stored timestamp comes from another server's clock.
//
// Errors: ErrWrongType if the key holds anything else, ErrOOM. After an error nothing has changed.
func (tx *Tx) AdoptCell(key []byte, l limit.BucketLimit) error {
	tx.b.find(tx, key, true)
	if tx.v.Kind != limit.KindNumber || view.NumberOf(&tx.v).Int < firstCellTime || tx.v.Expiry() == Forever {
		return ErrWrongType
	}
	fullAt := tx.now + min(tx.v.Expiry()-tx.now, l.FillNs())
	return tx.retryOnOOM(key, func() error {
		tx.v = view.NewBucket(limit.KindBucket, l.Params(), limit.Bucket{FullAt: fullAt})
		return tx.b.put(tx, key)
	})
}
