package ask

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// In multiples of Asker.Timeout.
const (
	resendTimeouts  = 5 // how long requests are sent again; by default, enough to replace a silent leader twice
	attemptTimeouts = 2 // how long one attempt may take to reach a leader: a sidecar waits for a node, and that for its leader
)

// resendPause keeps a store that fails at once from being called in a tight loop.
const resendPause = 25 * time.Millisecond

// resendState is what the resenders of all batches share.
type resendState struct {
	gaveUpAt atomic.Pointer[time.Time] // when one last ran out of time
}

// resender sends requests with IDs again. They count once however often they are sent, so a failover need not end in
// INDETERMINATE. Only a decision replaces that error. CLUSTERDOWN, another error or a failure mode would tell the caller
// that nothing was charged.
type resender struct {
	*resendState
	asker *Asker
}

func (a *Asker) resender() resender { return resender{&a.resend, a} }

// retryableRequest is a request whose outcome is unknown, and which can be sent again.
type retryableRequest struct {
	index    int       // in its batch
	deadline time.Time // a later attempt could arrive after the receipt has expired
}

// resendUnknown sends the idempotent requests of a batch again whose outcome is unknown. It may leave the batch
// decided in part, as a Partial store does. sent is a time before the first attempt.
func (r resender) resendUnknown(b *Batch, sent time.Time) {
	replies := b.splitReplies()
	left := r.retryableRequests(b, replies, sent)
	if len(left) == 0 {
		return
	}
	// In a long outage, such as that of one shard, each request would hold up the rest of its pipeline.
	window := resendTimeouts * r.asker.Timeout
	if at := r.gaveUpAt.Load(); at != nil && time.Since(*at) < window {
		window = 0
	}
	retry, deadline := NewBatch(), time.Now().Add(window)
	retry.Resent = true
	for {
		left = slices.DeleteFunc(left, func(q retryableRequest) bool { return time.Now().After(q.deadline) })
		if len(left) == 0 {
			break
		}
		before := len(left)
		left = r.sendAttempt(retry, b, left, replies)
		if len(left) < before {
			still := r.retryableRequests(b, replies, sent) // those that were just decided may have overtaken others
			left = slices.DeleteFunc(left, func(q retryableRequest) bool { return !slices.Contains(still, q) })
			continue
		}
		if cause := retry.Reason().Cause; cause == store.CauseStopping || cause == store.CauseFailed || r.asker.Exclusion() != "" {
			break
		}
		if !time.Now().Before(deadline) {
			r.gaveUpAt.Store(new(time.Now()))
			break
		}
		time.Sleep(resendPause)
	}
	if !slices.ContainsFunc(replies, func(reply []byte) bool { return check.OutcomeOf(reply) != store.Decided }) {
		b.Why = ""
	}
	b.Outcome, b.Out = store.Decided, append(b.Out[:b.start], slices.Concat(replies...)...)
}

// sendAttempt sends some requests of b in the batch retry, puts their decisions into replies, and returns those that
// the store has not answered.
func (r resender) sendAttempt(retry, b *Batch, requests []retryableRequest, replies [][]byte) (left []retryableRequest) {
	retry.Requests, retry.Out = retry.Requests[:0], nil // replies keeps parts of the last Out
	for _, q := range requests {
		retry.Requests = append(retry.Requests, b.Requests[q.index])
	}
	dispatcher{r.asker, retry}.submit("")
	if retry.Outcome != store.Decided {
		return requests
	}
	for k, reply := range retry.splitReplies() {
		if check.OutcomeOf(reply) != store.Decided {
			left = append(left, requests[k])
		} else if len(reply) > 0 && reply[0] != '-' {
			replies[requests[k].index] = reply
			b.noteFailure(requests[k].index, noteResent)
			r.asker.Resent.Add(1)
		}
	}
	return append(left, requests[len(retry.Requests):]...)
}

// retryableRequests returns the requests to send again, in their order. It leaves out those that would take effect after
// a later command of the pipeline that depends on them.
func (r resender) retryableRequests(b *Batch, replies [][]byte, sent time.Time) (all []retryableRequest) {
	var overtaken slot.Set
	laterIDs := map[string]bool{} // of checks that were decided; an earlier SETTLE would release their leases
	table, policies := r.asker.Table, r.asker.policies()
	hasPolicy := func(name []byte) bool { return policies.findPolicy(name) != nil }
	for i, request := range slices.Backward(b.Requests) {
		cmd := table.All[request.Cmd]
		slots, place := table.Slots(cmd, request.Args, hasPolicy, nil)
		outcome := check.OutcomeOf(replies[i])
		if outcome == store.Unknown && !slices.ContainsFunc(slots, overtaken.Has) && !settlesAny(cmd, request.Args, laterIDs) {
			if ttl := command.IdempotentFor(cmd, request.Args); ttl > 0 {
				all = append(all, retryableRequest{i, sent.Add(ttl - attemptTimeouts*r.asker.Timeout)})
			}
		}
		if outcome != store.Decided {
			continue
		}
		if cmd.Policies != nil { // a check is independent of earlier requests
			collectIDs(laterIDs, cmd, request.Args)
			continue
		}
		if cmd.Name == "settle" && foundAllReceipts(replies[i]) {
			continue
		}
		if place > command.BySlot {
			break
		}
		for _, n := range slots {
			overtaken.Add(n)
		}
	}
	slices.Reverse(all)
	return all
}

// collectIDs adds the IDs of a check, a THROTTLE or its kin.
func collectIDs(ids map[string]bool, cmd *command.Command, args [][]byte) {
	kind := check.CommandNamed(cmd.Name)
	if kind == check.NoCommand {
		var o check.Options
		_ = o.Parse(args[4:], check.OptAll) // it has been decided, and the last words of CL.THROTTLE are no options
		ids[string(o.ID)] = true
		return
	}
	c := check.Parse(kind, args)
	defer c.Free()
	for i := range c.Limits {
		ids[string(c.IDOf(&c.Limits[i]))] = true
	}
}

// settlesAny reports whether a command is a SETTLE of one of these IDs.
func settlesAny(cmd *command.Command, args [][]byte, ids map[string]bool) bool {
	for at := 2; cmd.Name == "settle" && at < len(args); at += cmd.Step {
		if ids[string(args[at])] {
			return true
		}
	}
	return false
}

// foundAllReceipts reports whether the reply to a SETTLE has no 0, so that no earlier request can still change it.
func foundAllReceipts(reply []byte) bool {
	reader, count := check.NewReader(reply), int64(1)
	if len(reply) > 0 && reply[0] == '*' {
		count, _ = reader.Array()
	}
	for range count {
		if known, err := reader.Number(); err == nil && known == 0 {
			return false
		}
	}
	return true
}
