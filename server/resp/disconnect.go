package resp

import (
	"iter"
	"log/slog"
	"sync/atomic"
	"time"
)

// This file counts and logs the reasons why the server closes connections on the Redis port. Client libraries
// reconnect silently and then retry their pipeline or fail open. A closed connection can thus cause requests to be
// counted twice or not at all, which would otherwise go unnoticed.

// DisconnectCause is the reason why the server closed a connection. Each connection is counted under only one cause.
type DisconnectCause uint8

// The reasons for closing a connection.
const (
	CauseProtocol DisconnectCause = iota
	CauseArgument
	CauseCommand
	CauseArgumentCount
	CauseInline
	CauseUnauthenticated
	CauseStalled
	CauseInputMemory
	CauseReply
	CauseSlowReader
	CauseOutputMemory
	CauseSubscriber
	CauseMaxClients
	CauseProtectedMode
	CauseDescriptors
	CauseIdle
	CauseHTTP
	CauseTLSOnPlainPort
	CauseTLSHandshake
	CausePanic
	numCauses
)

// causes holds each cause's metric label and the advice to log. This package does not log causes without advice.
var causes = [numCauses]struct{ label, advice string }{
	CauseProtocol:        {"protocol", "the client does not speak the Redis protocol; check the client's configuration, and turn off the PROXY protocol"},
	CauseArgument:        {"argument", "an argument is longer than --max-argument; send smaller values, or raise --max-argument"},
	CauseCommand:         {"command", "a command exceeds both 32 MiB and twice --max-argument; split it, or raise that option"},
	CauseArgumentCount:   {"argument_count", "a command has too many arguments; split it, because the limit is not configurable"},
	CauseInline:          {"inline", "an inline command is too long; send it with a Redis client, because the limit is not configurable"},
	CauseUnauthenticated: {"unauthenticated", "a command is too large for a client that has not logged in; configure the client with a password from --requirepass or --aclfile"},
	CauseStalled:         {"stalled", "the rest of a large command has not arrived in time; check the client and its network"},
	CauseInputMemory:     {"input_memory", "partially received commands from all clients use too much memory; send fewer large commands concurrently, or raise the memory cap"},
	CauseReply:           {"reply", "a reply is longer than --max-output; request less data per command, or raise --max-output"},
	CauseSlowReader:      {"slow_reader", "the client does not read its replies; check the client and its network, or shorten its pipelines"},
	CauseOutputMemory:    {"output_memory", "unread replies of all clients use too much memory; request less data per pipeline, or raise the memory cap"},
	CauseSubscriber:      {"subscriber", "a subscriber has too many undelivered messages, which are dropped; make the subscriber read faster, or publish less"},
	CauseMaxClients:      {"max_clients", "there are too many clients; raise --max-clients, or shrink their pools"},
	CauseProtectedMode:   {"protected_mode", "the client is on another machine, and there is no password; set --requirepass-file, or --protected-mode no"},
	CauseDescriptors:     {"descriptors", "the system has no resources for another connection; raise the limit on open files, or lower --max-clients"},
	CauseIdle:            {"idle", ""}, // expected: the operator configured the idle timeout
	CauseHTTP:            {"http", ""}, // the transport logs this and the following causes in detail
	CauseTLSOnPlainPort:  {"tls_on_plain_port", ""},
	CauseTLSHandshake:    {"tls_handshake", ""},
	CausePanic:           {"panic", ""},
}

// warnInterval is the minimum time between two warnings for the same cause.
const warnInterval = time.Minute

// DisconnectCounter counts closed connections by cause. The zero value is ready, and safe for concurrent use.
type DisconnectCounter struct {
	byCause [numCauses]struct {
		count  atomic.Uint64
		warned atomic.Pointer[time.Time]
	}
}

// Report counts a closed connection and logs a warning with attrs. Warnings are rate-limited per cause, so that a
// frequent cause does not hide the others.
func (c *DisconnectCounter) Report(log *slog.Logger, cause DisconnectCause, attrs ...any) {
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

// DisconnectCounts has a number for each Cause.
type DisconnectCounts [numCauses]uint64

// DisconnectCounts returns a snapshot of the counters.
func (c *DisconnectCounter) Counts() (all DisconnectCounts) {
	for i := range all {
		all[i] = c.byCause[i].count.Load()
	}
	return all
}

// Since returns the increase in each count since the snapshot base.
func (all DisconnectCounts) Since(base DisconnectCounts) DisconnectCounts {
	for i := range all {
		all[i] -= base[i]
	}
	return all
}

// All yields the label and count of every cause, including zero counts.
func (all DisconnectCounts) All() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for cause, n := range all {
			if !yield(causes[cause].label, n) {
				return
			}
		}
	}
}
