package data

import "math"

// Forever is the expiry time, in unix ns, of a value without a TTL.
const Forever = math.MaxInt64

// lastMs is the latest supported expiry time in unix ms, in the year 2262.
const lastMs = math.MaxInt64/1_000_000 - 2

// End converts a Redis expiry time in unix ms to the first instant, in unix ns, at which the key is gone. In Redis,
// a key still exists during the millisecond in which it expires.

func End(ms int64) int64 { return (min(max(ms, -1), lastMs) + 1) * 1_000_000 }

// LastMs is the inverse of End: it returns the last unix millisecond in which the key exists.
func LastMs(end int64) int64 { return end/1_000_000 - 1 }
