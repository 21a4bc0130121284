package engine

import (
	"math"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/limit"
)

// The time of decisions never runs backwards, so it stays ahead of a wall clock that was set back. All stored times
// are times of decisions. This file converts between them and the unix times that clients send and expect.

const (
	millisecondNs = 1_000_000
	secondNs      = 1000 * millisecondNs
	minuteNs      = 60 * secondNs
)

// SetAhead says how far the time of decisions is ahead of the wall clock, or behind it if ns is negative. It counts in
// whole ms, for transactions that begin afterwards. It is not saved. Do not pass on the noise of a measurement: a unix
// time is read back as it was written only while the offset stays the same.
func (ks *Keyspace) SetAhead(ns int64) {
	ks.clockOffset.Store(min(max(ns, -limit.MaxTime), limit.MaxTime) / millisecondNs * millisecondNs)
}

// Ahead returns what SetAhead has set, ns; at first 0.
func (ks *Keyspace) Ahead() int64 { return ks.clockOffset.Load() }

// Wall converts a time of decisions to the wall clock, both unix ns and not below 0. Forever stays as it is.
func (tx *Tx) Wall(t int64) int64 { return shiftTime(t, -tx.clockOffset) }

// FromWall is the inverse of Wall.
func (tx *Tx) FromWall(t int64) int64 { return shiftTime(t, tx.clockOffset) }

// maxExpiry is the latest end of a Redis value with a TTL, unix ns.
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

// wallMinute converts the start of a minute to that of the nearest minute on the wall clock.
func (tx *Tx) wallMinute(t int64) int64 {
	return (tx.Wall(t) + minuteNs/2) / minuteNs * minuteNs
}

// Latest is the time of the latest decision, unix ns, or 0.
func (ks *Keyspace) Latest() int64 { return ks.latest.Load() }

// Advance sets the latest time, unless it is already later, for example after loading a state. Later
// decisions do not happen before it.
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
