package client

import (
	"slices"
	"sync/atomic"
	"time"
)

// outageClock measures how long the server has decided nothing, so that Options.Retry costs the process one pause,
// however few calls it makes. The circuit breaker cannot do that: it opens only after several calls have failed, and
// a reply from the server's failure mode closes it.
type outageClock struct {
	since atomic.Pointer[time.Time] // the start of the first attempt that failed since the last decision; or nil
}

// recordAttempt starts the clock after a failure, and stops the clock after a decision.
func (k *outageClock) recordAttempt(began time.Time, command any, o *outcome) {
	running := k.since.Load() != nil
	switch {
	case !running && o.health == healthFailed:
		k.since.CompareAndSwap(nil, new(began))
	case running && o.health == healthOK && !canReplyWithoutQuorum(command, o.reply):
		k.since.Store(nil)
	}
}

func (k *outageClock) hasLasted(d time.Duration) bool {
	since := k.since.Load()
	return since != nil && time.Since(*since) >= d
}

// canReplyWithoutQuorum reports whether a node that decides nothing could have sent this reply to a check.
func canReplyWithoutQuorum(command, reply any) bool {
	const reasonField = 5 // in a reply to LIMIT; a row begins with one more field, the policy
	isUndecidedRow := func(row any) bool { return needsNoQuorum(fieldAt[string](row, 1+reasonField)) }
	switch command {
	case "LIMIT":
		return needsNoQuorum(fieldAt[string](reply, reasonField))
	case "LIMITALL":
		return slices.ContainsFunc(fieldAt[[]any](reply, 3), isUndecidedRow)
	case "CHECK":
		return slices.ContainsFunc(fieldAt[[]any](reply, 4), isUndecidedRow)
	}
	return false
}

// needsNoQuorum reports whether a reason comes from a failure mode, or from an override that a node knows by itself.
func needsNoQuorum(reason string) bool {
	switch reason {
	case "blocked", reasonAddress, "banned", "exempt":
		return true
	}
	return isFailureModeReason(reason)
}

// fieldAt returns field i of an array reply, or the zero value if the reply has no such field of that type.
func fieldAt[T any](reply any, i int) (field T) {
	if fields, _ := reply.([]any); i < len(fields) {
		field, _ = fields[i].(T)
	}
	return field
}
