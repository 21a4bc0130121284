package engine

// On a cluster's leader, many scripts and transactions share one transaction of an Overlay. These counters keep
// them from noticing. Overlay.Begin resets them.
type shared struct {
	walks int
	ticks int64 // calls of UniqueNow under the debug clock

	firstUnique, lastUnique int64 // other results of UniqueNow, in the time of decisions; 0: none
}

// Walks counts the steps of Scan, Count and the like since Begin. Those miss the overlay's own writes.
func (o *Overlay) Walks() int { return o.tx.shared.walks }
