package engine

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// firstCellTime is the lowest number that is taken for a time of redis-cell: September 2001, in unix ns.
const firstCellTime = 1_000_000_000 * secondNs

// AdoptCell turns the state that redis-cell keeps under a key, as stint import copies it, into a token bucket under l.
// That state is a string with the time at which the bucket is full, and it expires at that time. The expiry is used,
// because the string is by another server's clock.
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
