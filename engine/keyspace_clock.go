package engine

import (
	"math"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/limit"
)

// Decision time is the engine's own time, in unix ns. It never runs backwards, so it stays ahead of a wall clock
// that was set back. Stored timestamps are in decision time. This file converts between decision time and the
// wall-clock times that clients send and expect.

const (
	millisecondNs = 1_000_000
	secondNs      = 1000 * millisecondNs
	minuteNs      = 60 * secondNs
)

// SetAhead sets the clock offset: how far decision time is ahead of the wall clock, or behind it if ns is negative.
// The offset is truncated to whole ms, applies to transactions that begin afterwards, and is not persisted. Callers
// should filter out measurement jitter, because a stored timestamp reads back unchanged only while the offset stays
// the same.
func (ks *Keyspace) SetAhead(ns int64) {
	ks.clockOffset.Store(min(max(ns, -limit.MaxTime), limit.MaxTime) / millisecondNs * millisecondNs)
}

// Ahead returns the clock offset set by SetAhead, in ns. It is initially 0.
func (ks *Keyspace) Ahead() int64 { return ks.clockOffset.Load() }

// Wall converts a decision time to wall-clock time. Both are non-negative unix ns. Forever is returned unchanged.
func (tx *Tx) Wall(t int64) int64 { return shiftTime(t, -tx.clockOffset) }

// FromWall is the inverse of Wall.
func (tx *Tx) FromWall(t int64) int64 { return shiftTime(t, tx.clockOffset) }

// maxExpiry is the latest possible expiry of a Redis value with a TTL, in unix ns.
const maxExpiry = (math.MaxInt64/millisecondNs - 1) * millisecondNs

func shiftTime(t, by int64) int64 {
	switch {
	case t == Forever:
		return t
	case by > 0 && t > maxExpiry-by:
		return maxExpiry
	}
	return max(t+by, 0)
}

// wallMinute converts a decision time to wall-clock time, rounded to the nearest minute.
func (tx *Tx) wallMinute(t int64) int64 {
	return (tx.Wall(t) + minuteNs/2) / minuteNs * minuteNs
}

// Latest is the time of the latest decision, unix ns, or 0.
func (ks *Keyspace) Latest() int64 { return ks.latest.Load() }

// Advance moves Latest forward to at least latest, for example after loading saved state. No subsequent decision
// uses an earlier time.
func (ks *Keyspace) Advance(latest int64) { storeMax(&ks.latest, latest) }

// storeMax raises v to at least n.
func storeMax(v *atomic.Int64, n int64) {
	for {
		seen := v.Load()
		if n <= seen || v.CompareAndSwap(seen, n) {
			return
		}
	}
}

// ceilMillis converts nanoseconds to milliseconds, rounded up.
func ceilMillis(ns int64) int64 { return ns/1_000_000 + min(ns%1_000_000, 1) }
