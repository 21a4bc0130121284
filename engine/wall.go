package engine

import (
	"math"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// The time of decisions never runs backwards, so it stays ahead of a wall clock that was set back. All stored times
// are times of decisions. This file converts between them and the unix times that clients send and expect.

// SetAhead says how far the time of decisions is ahead of the wall clock, or behind it if d is negative. It counts in
// whole ms, for transactions that begin afterwards. It is not saved. Do not pass on the noise of a measurement: a unix
// time is read back as it was written only while d stays the same.
func (ks *Keyspace) SetAhead(d time.Duration) {
	ks.ahead.Store(int64(min(max(d, -time.Duration(limit.MaxTime)), time.Duration(limit.MaxTime)).Round(time.Millisecond)))
}

// Ahead returns what SetAhead has set, at first 0.
func (ks *Keyspace) Ahead() time.Duration { return time.Duration(ks.ahead.Load()) }

// Wall converts a time of decisions to the wall clock, both unix ns and not below 0. Forever stays as it is.
func (tx *Tx) Wall(t int64) int64 { return shifted(t, -tx.ahead) }

// FromWall is the inverse of Wall.
func (tx *Tx) FromWall(t int64) int64 { return shifted(t, tx.ahead) }

// lastEnd is the latest end of a Redis value with a TTL, unix ns.
const lastEnd = (math.MaxInt64/1_000_000 - 1) * 1_000_000

func shifted(t, by int64) int64 {
	switch {
	case t == Forever:
		return t
	case by > 0 && t > lastEnd-by:
		return lastEnd
	}
	return max(t+by, 0)
}

// wallMinute converts the start of a minute to that of the nearest minute on the wall clock.
func (tx *Tx) wallMinute(t int64) int64 {
	return int64(time.Duration(tx.Wall(t)).Round(time.Minute))
}
