package table

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// Persistent returns how many Redis values have no TTL. Writes maintain the count, because a scan for INFO would
// hold the stripe's lock and block decisions.
func (t *Table) Persistent() int { return t.persistent }

// adjustPersistentCount maintains the count of values without a TTL. Call it with -1 before a record's expiry
// changes or the record is freed, and with +1 after the record is written. It is inlined, so rate limit records pay
// only for the kind check.
func (t *Table) adjustPersistentCount(rec []byte, delta int) {
	if k := limit.Kind(rec[offKind]); k == limit.KindNumber || k == limit.KindData || k == limit.KindLayers {
		t.adjustPersistentAndObjectCounts(rec, delta)
	}
}

func (t *Table) adjustPersistentAndObjectCounts(rec []byte, delta int) {
	if t.countObject != nil && holdsObject(kindOf(rec)) {
		t.countObject(keyOf(rec), t.objectOf(rec), int32(delta))
	}
	if kindOf(rec) == limit.KindLayers {
		return
	}
	until := stateWord(rec, 0)
	if kindOf(rec) == limit.KindData {
		until = t.objectOf(rec).Until(limit.Params{})
	}
	if until == math.MaxInt64 {
		t.persistent += delta
	}
}

// CountLive returns how many records expire after now (unix ns). It reads only the pages that may have expired
// records, and recomputes their minExpiry, so that the next count need not read them.
func (t *Table) CountLive(now int64) (live int) {
	for i := range t.slab.pages {
		p := &t.slab.pages[i]
		if p.minExpiry > now {
			live += int(p.used)
			continue
		}
		minExpiry := int64(math.MaxInt64)
		for at := 0; at < int(p.carved)*p.slotSize(); at += p.slotSize() {
			if rec := p.data[at:]; kindOf(rec) != limit.None {
				t.readValue(rec, &t.value)
				expiry := t.value.Expiry()
				minExpiry = min(minExpiry, expiry)
				if expiry > now {
					live++
				}
			}
		}
		p.minExpiry = minExpiry // the page's minExpiry never falls here, so slab.minExpiry remains a lower bound
	}
	t.value = limit.Value{}
	return live
}

// NthLive returns the key of the nth unexpired record, counting from 0, or nil if there are not that many. The key
// is valid until the next write.
func (t *Table) NthLive(now int64, n int) []byte {
	var v limit.Value
	for i := range t.slab.pages {
		p := &t.slab.pages[i]
		if p.minExpiry > now && n >= int(p.used) {
			n -= int(p.used)
			continue
		}
		for at := 0; at < int(p.carved)*p.slotSize(); at += p.slotSize() {
			rec := p.data[at:]
			if kindOf(rec) == limit.None {
				continue
			}
			t.readValue(rec, &v)
			if v.Expiry() > now {
				n--
				if n < 0 {
					return keyOf(rec)
				}
			}
		}
	}
	return nil
}
