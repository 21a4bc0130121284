// Package limit implements the rate limiting algorithms in exact integer arithmetic: token bucket and leaky bucket
// (both as GCRA), fixed, sliding and calendar window, sliding log, and concurrency leases.
//
// Applications may import it, either together with package engine or to store the state themselves.
//
// The algorithms are pure functions: each takes a state, a limit, a cost and a time, and returns a state and a
// result. Nothing here reads a clock, takes a lock, logs, or uses a float, so the same inputs give the same outputs
// on every machine. Callers must synchronize changes to shared state. Package engine stores the state and chooses
// the time.
//
// Units: times and periods are nanoseconds (unix time for instants). Costs and capacities are whole units of the
// limited resource.
//
// Files: bucket*, window*, slidinglog* and leases* each hold an algorithm, with its refunds and validation. value*
// and request.go hold the code that all algorithms share. parse* and format.go read and write rates and periods.
package limit

// Bounds of the parameters. The algorithms are exact within these bounds but do not check them. Validate a limit
// with ParseRate, ParsePeriod or its Check method.
const (
	MaxUnits      = 1<<53 - 1 // largest capacity, limit, cost and rate count
	MaxTime       = 1<<62 - 1 // latest instant a decision can be made at, unix ns
	MaxFill       = 1 << 62   // longest time an empty bucket may need to fill, ns
	MinPeriod     = 1_000_000 // shortest window, ns (1 ms)
	MaxPeriod     = 1 << 61   // longest window, ns
	MaxLogLimit   = 1_000_000 // largest limit of a sliding log
	MaxLogEntries = 2_000_000 // maximum number of entries in a sliding log
)

// Mode says how a decision treats its cost.
type Mode uint8

const (
	Consume Mode = iota // consume the whole cost, or deny and consume nothing
	Peek                // decide as Consume would, but change nothing
	Force               // always consume, even beyond the limit
	AtMost              // consume min(cost, remaining units)
)

// Result is the outcome of a rate limit decision.
type Result struct {
	Allowed   int64 // 1 or 0; with AtMost the units that were granted
	Limit     int64 // the capacity or limit that was applied
	Remaining int64 // whole units left, rounded down; negative after Force or a lowered limit

	// WaitMs is the time in ms until the same request would be allowed, rounded up, or -1 for never. If a leaky bucket
	// allows the request, WaitMs is how long the caller should delay it.
	WaitMs int64

	ResetMs   int64 // ms until the full limit is available again, rounded up; 0 if it already is, -1 for never
	Forgotten int64 // units dropped because the counter was saturated, for example by Force
}
