// Package load is a load generator for the Redis protocol that measures throughput and latency.
//
// By default the load is a closed loop, which measures maximum throughput: each connection sends a pipeline, waits
// for all replies, and sends the next. With a Rate the load is an open loop, which measures the latency of
// independent clients: a server pause counts against every request that was due during the pause.
//
// The generator shares the machine with the server, so it saves CPU: one thread serves all connections, commands
// are encoded once, and replies are counted but not decoded. It is not a client library: any error reply ends the
// run.
package load

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"time"
)

// HandshakeTimeout is how long to wait for a reply to a TLS handshake or its AUTH, before trying a new connection.
// Redis 8.8 sometimes never polls a TLS connection whose descriptor is a power of two, such as 2048.
const HandshakeTimeout = 2 * time.Second

// Config describes a run. In Command, each # is replaced by the request's 12-digit key number, and each % by a
// 12-digit serial number that is unique to the request within this process.
type Config struct {
	Addr     string // host:port
	Command  string // space-separated args; " ; " separates several commands of one request
	Conns    int
	Pipeline int   // requests in flight on each connection
	Keys     int64 // key numbers are 0 to Keys-1

	// MoreAddrs are the addresses of further nodes. The connections go to Addr and to each of these in turn.
	MoreAddrs []string

	TLS      *tls.Config // nil for plaintext
	Password string      // if not empty, each connection first sends AUTH

	// Numbers, if not nil, lists the key numbers to use instead of 0 to Keys-1. Its length is Keys.
	Numbers []int64

	// Trailer is a command, such as WAIT, that ends each pipeline. Its reply is
	// awaited, but it does not count as a request.
	Trailer string

	// Denial is the first integer in the reply to a denied request, such as CHECK's status 429.
	Denial int

	// Duration is how long to send requests for random keys. If it is 0, the run sends exactly one request per key.
	Duration time.Duration

	// Rate, if positive, selects an open loop with this many pipelines per second, scheduled by a Poisson process.
	// A pipeline may have to wait for an idle connection, but its latency counts from its scheduled time. Each
	// connection first sends one warm-up pipeline, which is not counted.
	Rate float64
	Seed uint64 // seeds the schedule and the keys of an open loop

	// RoundRobin makes an open loop use all connections in turn. By default it uses as few as it can.
	RoundRobin bool

	// WarmUp is how long an open loop runs before the measurement begins.
	WarmUp time.Duration

	// PauseGC turns off this process's garbage collector once the connections are open, so that a collection does
	// not count as the server's latency. Only one run at a time may set it.
	PauseGC bool

	// During, if not nil, runs concurrently with an open loop, to measure its effect on latency. The schedule
	// begins when During is called and ends when it returns. The run fails if During returns an error or takes
	// longer than Duration.
	During func() error
}

// Result holds the measurements of a run.
type Result struct {
	Requests  int64 // requests that got a reply
	Refused   int64 // denied requests: the first integer of the reply equals Config.Denial
	Elapsed   time.Duration
	latencies []time.Duration // per pipeline, from its scheduled time to its last reply
}

// Rate returns the throughput in requests per second.
func (r *Result) Rate() float64 { return float64(r.Requests) / r.Elapsed.Seconds() }

// Latency returns the given percentile (0 to 100) of the round-trip times of whole pipelines.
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
	errInvalidReply  = errors.New("the server sent a malformed or unexpected RESP reply")
	errTooLong       = errors.New("the server sent a reply longer than 64 KiB")
	errClosed        = errors.New("the server closed the connection")
	errTimeout       = errors.New("timed out after 10 seconds without a reply from the server")
	errDuringTooLong = errors.New("the Config.During callback ran longer than Config.Duration")
)

// Run generates the load that c describes. If ctx ends early, Run returns the partial result and ctx's error.
func Run(ctx context.Context, c Config) (*Result, error) {
	if c.Rate > 0 && (c.Duration <= 0 || c.Conns < 1) {
		return nil, errors.New("a load with a Rate needs a positive Duration and at least one connection")
	}
	return run(ctx, c)
}
