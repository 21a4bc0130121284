package engine

// On a cluster's leader, many scripts and transactions share one transaction of an Overlay. These counters keep
// them from noticing. Overlay.Begin resets them.
type shared struct {
	walks int
	ticks int64
}

// Walks counts the steps of Scan, Count and the like since Begin. Those miss the overlay's own writes.
func (o *Overlay) Walks() int { return o.tx.shared.walks }

// UniqueNow returns Now on the wall clock, plus a microsecond for each earlier call in this transaction of an Overlay.
// Scripts use the time as the member of a sorted set, so two that read the same time would count as one request.
func (tx *Tx) UniqueNow() int64 {
	now := tx.Wall(tx.now) + tx.shared.ticks*1000
	tx.shared.ticks++
	return now
}
