package client

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/internal/reply"
)

// outageClock measures how long the server has decided nothing, so that Options.Retry costs the process one pause,
// however few calls it makes. The circuit breaker cannot do that: it opens only after several calls have failed, and
// a reply from the server's failure mode closes it.
type outageClock struct {
	since atomic.Pointer[time.Time] // the start of the first attempt that failed since the last decision; or nil

	lacksQuorum atomic.Bool // since then, a node has replied that it cannot decide
}

// recordAttempt starts the clock after a failure, and stops the clock after a reply that shows the failure to be over.
func (k *outageClock) recordAttempt(began time.Time, command any, o *outcome) {
	if o.health == healthFailed {
		k.since.CompareAndSwap(nil, new(began))
		if reply.IsError(o.err) {
			k.lacksQuorum.Store(true)
		}
		return
	}
	if o.health != healthOK || k.since.Load() == nil {
		return
	}
	needsNoQuorum := o.err != nil || canReplyWithoutQuorum(command, o.reply) // such a node still rejects invalid arguments
	if !needsNoQuorum || !k.lacksQuorum.Load() {
		k.lacksQuorum.Store(false)
		k.since.Store(nil)
	}
}

func (k *outageClock) hasLasted(d time.Duration) bool {
	since := k.since.Load()
	return since != nil && time.Since(*since) >= d
}

// lostShardClock is like outageClock, for one shard while the others decide. The client does not know a key's shard, so
// the outage ends when a retry succeeds, or when no call has found a shard down for a whole retry window.
type lostShardClock struct {
	mu          sync.Mutex
	first, last time.Time // when a call found its shard down
}

// recordFailure notes that a call has found its shard down, and reports whether that outage has lasted for window.
func (k *lostShardClock) recordFailure(window time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if now.Sub(k.last) > window {
		k.first = now
	}
	k.last = now
	return now.Sub(k.first) >= window
}

func (k *lostShardClock) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = time.Time{}
}

// canReplyWithoutQuorum reports whether a node that decides nothing could have sent this reply to a check.
func canReplyWithoutQuorum(command, value any) bool {
	const reasonField = 5 // in a reply to LIMIT; a row begins with one more field, the policy
	isUndecidedRow := func(row any) bool { return isQuorumlessReason(fieldAt[string](row, 1+reasonField)) }
	switch command {
	case "LIMIT":
		return isQuorumlessReason(fieldAt[string](value, reasonField))
	case "LIMITALL":
		return slices.ContainsFunc(fieldAt[[]any](value, 3), isUndecidedRow)
	case "CHECK":
		return slices.ContainsFunc(fieldAt[[]any](value, 4), isUndecidedRow)
	}
	return false
}

// isQuorumlessReason reports whether a reason comes from a failure mode, or from an override that a node knows by itself.
func isQuorumlessReason(reason string) bool {
	switch reason {
	case "blocked", reasonAddress, "banned", "exempt":
		return true
	}
	return isFailureModeReason(reason)
}

// fieldAt returns field i of an array reply, or the zero value if the reply has no such field of that type.
func fieldAt[T any](value any, i int) (field T) {
	if fields, _ := value.([]any); i < len(fields) {
		field, _ = fields[i].(T)
	}
	return field
}
