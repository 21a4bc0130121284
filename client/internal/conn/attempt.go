package conn

import (
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

// Attempt is the result of sending a command to one node once.
type Attempt struct {
	Node  int // the node's index, which the caller of Send sets
	Reply any
	Err   error // the error from go-redis

	// Fallback says that Reply comes from the node's failure mode, and that this node has applied nothing.
	Fallback bool
	// Outage is set with Fallback: the error reply that the node would have sent without a failure mode.
	Outage string
	// Unknown says that another node may have applied the command. The caller sets it in a failover.
	Unknown bool

	// skipped means that the node did not run the command, because an earlier command in the pipeline got
	// CLUSTERDOWN.
	skipped bool
	// SharesFailure means that an earlier call in the pipeline got the same connection error, so the circuit
	// breaker must not count it again.
	SharesFailure bool
}

// AttemptOf converts the value and error of a go-redis command into an Attempt.
func AttemptOf(value any, err error) Attempt {
	a := Attempt{Reply: value, Err: err}
	if errors.Is(a.Err, redis.Nil) { // a null reply
		a.Err = nil
	}
	if pair, _ := a.Reply.([]any); len(pair) == 2 && reply.IsFallbackMark(pair[0]) {
		a.Reply = pair[1]
		a.Fallback = true
		a.Outage, _ = pair[0].(string)
	}
	if err, ok := a.Reply.(redis.Error); ok { // invalid arguments, which every node would reject
		return Attempt{Err: err}
	}
	return a
}

// Repeatable reports whether the command can be retried on another node: it was certainly not applied, and the
// cause may be specific to this node.
func (a *Attempt) Repeatable() bool {
	if a.Err == nil {
		return a.Fallback
	}
	if kind := reply.KindOf(a.Err); kind != reply.None {
		return kind.IsOutage() && kind != reply.Indeterminate
	}
	return IsUnsent(a.Err) && a.Err != ErrNotSent // ErrNotSent means overload, which affects all nodes
}

// Decided reports whether the node made a decision. Rejecting an invalid command counts as a decision.
func (a *Attempt) Decided() bool {
	if kind := reply.KindOf(a.Err); kind != reply.None {
		return !kind.IsOutage()
	}
	return a.Err == nil && !a.Fallback
}
