package table

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// Persistent returns how many Redis values have no TTL. Writes maintain the count, because a scan for INFO
// would hold the stripe's lock against decisions.
func (t *Table) Persistent() int { return t.persistent }

// countPersistent is called with -1 before a record's expiry changes or it is freed, and with +1 after it is
// written. It is small enough to be inlined, so limits pay only for the test of their kind.
func (t *Table) countPersistent(rec []byte, delta int) {
	if k := limit.Kind(rec[offKind]); k == limit.KindNumber || k == limit.KindData || k == limit.KindLayers {
		t.countValue(rec, delta)
	}
}

func (t *Table) countValue(rec []byte, delta int) {
	if t.countObject != nil && holdsObject(kindOf(rec)) {
		t.countObject(keyOf(rec), t.objectOf(rec), int32(delta))
	}
	if kindOf(rec) == limit.KindLayers {
		return
	}
	until := word(rec, 0)
	if kindOf(rec) == limit.KindData {
		until = t.objectOf(rec).Until(limit.Params{})
	}
	if until == math.MaxInt64 {
		t.persistent += delta
	}
}
