package data

import "math"

// Forever is when a value without a time to live ends, unix ns.
const Forever = math.MaxInt64

// lastMs is the latest ms that a value can live until, in 2262.
const lastMs = math.MaxInt64/1_000_000 - 2

// Redis counts time in ms, and a key that expires at a ms still exists during that ms. End is
// the first instant after it, unix ns; LastMs is the ms of such an instant.

func End(ms int64) int64 { return (min(max(ms, -1), lastMs) + 1) * 1_000_000 }

func LastMs(end int64) int64 { return end/1_000_000 - 1 }
