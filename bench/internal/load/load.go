// Package load is a load generator for the Redis protocol that measures throughput and latency.
//
// By default the load is a closed loop: each connection sends a pipeline, waits for
// all of its replies, and sends the next. This finds out how much a server can do.
// With a Rate it is an open loop, which finds out how long independent clients wait:
// a pause of the server counts for every request that was due during it.
//
// The generator shares the machine with the server that it measures, so it is
// cheap: one thread serves all connections, commands are encoded once, and
// replies are counted but not decoded. It is no client library: any error reply
// ends the run.
package load

import (
	"context"
	"errors"
	"slices"
	"time"
)

// Config describes a run. In its Command, each % becomes 12 digits that no other request of this process has.
type Config struct {
	Addr     string // host:port
	Command  string // words; each # becomes a key number of 12 digits, the same one within a request; a word ; begins another command of it
	Conns    int
	Pipeline int   // requests in flight on each connection
	Keys     int64 // key numbers are 0 to Keys-1

	// Numbers, if not nil, has the Keys key numbers to use instead.
	Numbers []int64

	// Trailer is a command, such as WAIT, that ends each pipeline. Its reply is
	// awaited, but it does not count as a request.
	Trailer string

	// Denial is the first integer in the reply to a denied request, such as CHECK's status 429.
	Denial int

	// Duration is how long random keys are asked for. If it is 0, the run ends
	// when each key was asked for once.
	Duration time.Duration

	// Rate, if above 0, is how many pipelines are due each second, at the times of a
	// Poisson process. Each takes a connection that is idle, or waits for one, and is timed
	// from when it was due. Before that, each connection sends one that is not counted.
	Rate float64
	Seed uint64 // with a Rate, equal seeds give equal times and keys

	// During, if not nil, is an event whose effect an open loop measures. It is called when the schedule begins, and no
	// request is due after it has returned. The run fails if it does, or if it outlasts the Duration.
	During func() error
}

// Result is what a run measured.
type Result struct {
	Requests  int64 // that were answered
	Refused   int64 // those in whose reply the first integer is Config.Denial
	Elapsed   time.Duration
	latencies []time.Duration // from when each pipeline was due to having its last reply
}

// Rate is in requests a second.
func (r *Result) Rate() float64 { return float64(r.Requests) / r.Elapsed.Seconds() }

// Latency is a percentile, 0 to 100, of the round trips of whole pipelines.
func (r *Result) Latency(percentile float64) time.Duration {
	if len(r.latencies) == 0 {
		return 0
	}
	slices.Sort(r.latencies)
	return r.latencies[int(percentile/100*float64(len(r.latencies)-1))]
}

// ServerError is an error reply. It ends the run.
type ServerError struct{ Text string }

func (e *ServerError) Error() string { return "the server replied with an error: " + e.Text }

var (
	errInvalidReply = errors.New("the server sent bytes that are no reply")
	errTooLong      = errors.New("the server sent a reply longer than 64 KiB")
	errClosed       = errors.New("the server closed the connection")
	errTimeout      = errors.New("the server has not answered for 10 seconds")
	errOutlast      = errors.New("the measured event has outlasted the load")
)

// Run makes a run. If ctx ends first, it returns what was measured until then,
// and ctx's error.
func Run(ctx context.Context, c Config) (*Result, error) {
	if c.Rate > 0 && (c.Duration <= 0 || c.Conns < 1) {
		return nil, errors.New("a load with a Rate needs a Duration and a connection")
	}
	return run(ctx, c)
}
