// Package grid lets a node's periodic jobs wake together, because waking costs an idle process far more than its
// jobs do. A job waits for the next multiple of its period on the wall clock. Jobs whose periods are multiples of
// 250 ms therefore share four wake-ups a second.
//
// A wait is never longer than the period, but may be much shorter: the first one, one after a slow round, and one
// after a step of the wall clock. A job that needs a minimum delay must measure it.
//
// Machines with synchronized clocks share the grid. A job with which a whole fleet of sidecars or clients calls one
// server must stay off the grid, or all calls arrive at once.
//
// Applications should not import it: it is a part of the server. Like all of the engine, it has no clock of its own.
package grid

import "time"

// Until returns the time from now to the next multiple of period, which must be positive. The result is in (0, period].
//
// The phase comes from the wall clock, and not from the start of the process, so that a simulation in virtual time
// replays exactly.
func Until(now time.Time, period time.Duration) time.Duration {
	phase := time.Duration(now.UnixNano()) % period
	if phase < 0 { // the clock is set to before 1970
		phase += period
	}
	return period - phase
}
