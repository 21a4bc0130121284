// Package disconnect counts and logs the reasons why the server closes connections on the Redis port. Client
// libraries reconnect silently and then retry their pipeline or fail open. A closed connection can thus cause
// requests to be counted twice or not at all, which would otherwise go unnoticed.
package disconnect

import (
	"iter"
	"log/slog"
	"sync/atomic"
	"time"
)

// Cause is the reason why the server closed a connection. Each connection is counted under only one cause.
type Cause uint8

// The reasons for closing a connection.
const (
	Protocol Cause = iota
	Argument
	Command
	ArgumentCount
	Inline
	Unauthenticated
	Stalled
	InputMemory
	Reply
	SlowReader
	OutputMemory
	Subscriber
	MaxClients
	ProtectedMode
	Descriptors
	Idle
	HTTP
	TLSOnPlainPort
	TLSHandshake
	Panic
	numCauses
)

// causes holds each cause's metric label and the advice to log. This package does not log causes without advice.
var causes = [numCauses]struct{ label, advice string }{
	Protocol:        {"protocol", "the client does not speak the Redis protocol; check the client's configuration, and turn off the PROXY protocol"},
	Argument:        {"argument", "an argument is longer than --max-argument; send smaller values, or raise --max-argument"},
	Command:         {"command", "a command exceeds both 32 MiB and twice --max-argument; split it, or raise that option"},
	ArgumentCount:   {"argument_count", "a command has too many arguments; split it, because the limit is not configurable"},
	Inline:          {"inline", "an inline command is too long; send it with a Redis client, because the limit is not configurable"},
	Unauthenticated: {"unauthenticated", "a command is too large for a client that has not logged in; configure the client with a password from --requirepass or --aclfile"},
	Stalled:         {"stalled", "the rest of a large command has not arrived in time; check the client and its network"},
	InputMemory:     {"input_memory", "partially received commands from all clients use too much memory; send fewer large commands concurrently, or raise the memory cap"},
	Reply:           {"reply", "a reply is longer than --max-output; request less data per command, or raise --max-output"},
	SlowReader:      {"slow_reader", "the client does not read its replies; check the client and its network, or shorten its pipelines"},
	OutputMemory:    {"output_memory", "unread replies of all clients use too much memory; request less data per pipeline, or raise the memory cap"},
	Subscriber:      {"subscriber", "a subscriber has too many undelivered messages, which are dropped; make the subscriber read faster, or publish less"},
	MaxClients:      {"max_clients", "there are too many clients; raise --max-clients, or shrink their pools"},
	ProtectedMode:   {"protected_mode", "the client is on another machine, and there is no password; set --requirepass-file, or --protected-mode no"},
	Descriptors:     {"descriptors", "the system has no resources for another connection; raise the limit on open files, or lower --max-clients"},
	Idle:            {"idle", ""}, // expected: the operator configured the idle timeout
	HTTP:            {"http", ""}, // the transport logs this and the following causes in detail
	TLSOnPlainPort:  {"tls_on_plain_port", ""},
	TLSHandshake:    {"tls_handshake", ""},
	Panic:           {"panic", ""},
}

// warnInterval is the minimum time between two warnings for the same cause.
const warnInterval = time.Minute

// Counter counts closed connections by cause. The zero value is ready, and safe for concurrent use.
type Counter struct {
	byCause [numCauses]struct {
		count  atomic.Uint64
		warned atomic.Pointer[time.Time]
	}
}

// Report counts a closed connection and logs a warning with attrs. Warnings are rate-limited per cause, so that a
// frequent cause does not hide the others.
func (c *Counter) Report(log *slog.Logger, cause Cause, attrs ...any) {
	counter := &c.byCause[cause]
	n := counter.count.Add(1)
	last := counter.warned.Load()
	if causes[cause].advice == "" || (last != nil && time.Since(*last) < warnInterval) {
		return
	}
	if counter.warned.CompareAndSwap(last, new(time.Now())) {
		log.With("disconnect", causes[cause].label, "count", n).
			Warn("a connection is closed, so its client may repeat commands or fail open: "+causes[cause].advice, attrs...)
	}
}

// Counts has a number for each Cause.
type Counts [numCauses]uint64

// Counts returns a snapshot of the counters.
func (c *Counter) Counts() (all Counts) {
	for i := range all {
		all[i] = c.byCause[i].count.Load()
	}
	return all
}

// Since returns the increase in each count since the snapshot base.
func (all Counts) Since(base Counts) Counts {
	for i := range all {
		all[i] -= base[i]
	}
	return all
}

// All yields the label and count of every cause, including zero counts.
func (all Counts) All() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for cause, n := range all {
			if !yield(causes[cause].label, n) {
				return
			}
		}
	}
}
