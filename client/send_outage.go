package client

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/internal/reply"
)

const (
	// maxFailureGap is the longest time between two attempts that fail continuously. It exceeds maxBackoff.
	maxFailureGap = time.Second

	// outageMemory is how long a process without calls assumes that a confirmed outage goes on.
	outageMemory = time.Minute
)

// outageClock confirms an outage once attempts have failed continuously for Options.Retry. Calls then get one attempt,
// so the outage costs the process one pause, however few calls it makes. The circuit breaker cannot do that: it opens
// only after several calls have failed, and a reply from the server's failure mode closes it.
type outageClock struct {
	running atomic.Bool // an attempt has failed since the last decision; lets successful calls skip the lock

	mu          sync.Mutex
	first, last time.Time // the start of the first failed attempt, and the end of the last
	confirmed   bool
	lacksQuorum bool // a node has replied that it cannot decide
}

// recordFailure notes an attempt that has failed with err, and reports whether the outage is confirmed. A confirmed
// outage is forgotten if no attempt fails for the duration memory.
func (k *outageClock) recordFailure(began time.Time, err error, retry, memory time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	maxGap := maxFailureGap
	if k.confirmed {
		maxGap = memory
	}
	wasRunning := k.running.Swap(true)
	if !wasRunning || began.Sub(k.last) > maxGap {
		k.first, k.confirmed, k.lacksQuorum = began, false, false
	}
	k.last = time.Now()
	lastBackoff := min(maxBackoff, retry/2) // a call's last attempt can end this long before its retry window
	k.confirmed = k.confirmed || k.last.Sub(k.first) >= retry-lastBackoff
	k.lacksQuorum = k.lacksQuorum || reply.IsError(err)
	return k.confirmed
}

// recordReply stops the clock if the outcome of an attempt shows that the outage is over.
func (k *outageClock) recordReply(command any, o *outcome) {
	if o.health != healthOK || o.fallback != nil || !k.running.Load() {
		return
	}
	needsNoQuorum := o.err != nil || canReplyWithoutQuorum(command, o.reply) // such a node still rejects invalid arguments
	k.mu.Lock()
	defer k.mu.Unlock()
	if !needsNoQuorum || !k.lacksQuorum {
		k.running.Store(false)
	}
}

// isInKnownOutage notes a failed attempt of a call with retries, and reports whether the call should give up.
func (c *Client) isInKnownOutage(began time.Time, o *outcome) bool {
	confirmed := false
	if o.health == healthFailed || o.fallback != nil {
		confirmed = c.outage.recordFailure(began, cmp.Or(o.err, o.fallback), c.retry, outageMemory)
	}
	return confirmed || c.breaker.isOpen()
}

// shardOutages has an outageClock for each shard that is down, so that a shard that is lost for good does not end
// the retries during another shard's failover. The client does not know a key's shard, so only the success of a call
// that has missed a shard stops that shard's clock.
type shardOutages struct {
	mu     sync.Mutex
	clocks map[string]*outageClock // by reply.NameLostShard
}

// recordFailure is like outageClock.recordFailure. An outage is forgotten if no attempt meets it for retry.
func (s *shardOutages) recordFailure(shard string, began time.Time, retry time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clocks == nil {
		s.clocks = make(map[string]*outageClock)
	}
	if s.clocks[shard] == nil {
		maps.DeleteFunc(s.clocks, func(_ string, k *outageClock) bool { return began.Sub(k.last) > max(retry, maxFailureGap) })
		s.clocks[shard] = new(outageClock)
	}
	return s.clocks[shard].recordFailure(began, nil, retry, retry)
}

func (s *shardOutages) recordDecision(shard string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.clocks, shard)
}

// canReplyWithoutQuorum reports whether a node that decides nothing could have sent this reply to a check.
func canReplyWithoutQuorum(command, value any) bool {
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
