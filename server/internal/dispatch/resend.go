package dispatch

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Retry durations, in multiples of Asker.Timeout.
const (
	// How long to keep retrying; with the defaults, enough to replace an unresponsive leader twice.
	resendTimeouts = 5
	// How long one attempt may take to reach a leader: one timeout in a sidecar, and one in the node that it calls.
	attemptTimeouts = 2
)

// resendPause keeps a store that fails at once from being called in a tight loop.
const resendPause = 25 * time.Millisecond

// resendState is shared by the resenders of all batches.
type resendState struct {
	gaveUpAt atomic.Pointer[time.Time] // when a resender last timed out
}

// resender retries requests that have IDs. Such requests are idempotent, so a failover need not result in
// INDETERMINATE. If no retry gets a decision from the store, the reply stays INDETERMINATE. Any other error, or a
// failure mode's reply, would wrongly tell the caller that nothing was charged.
type resender struct {
	*resendState
	asker *Asker
}

func (a *Asker) resender() resender { return resender{&a.resend, a} }

// retryableRequest is a request whose outcome is unknown, and which can be sent again.
type retryableRequest struct {
	index    int       // position in Batch.Requests
	deadline time.Time // latest time to retry; a later attempt could arrive after the receipt has expired
}

// resendUnknown retries the batch's idempotent requests whose outcome is unknown. It may leave the batch partly
// decided, as described at Asker.Partial. sent is a timestamp taken before the first attempt.
func (r resender) resendUnknown(b *Batch, sent time.Time) {
	replies := b.splitReplies()
	left := r.retryableRequests(b, replies, sent)
	if len(left) == 0 {
		return
	}
	// If a resender timed out recently, give up after the first failed attempt. Otherwise, in a long outage such as
	// a shard being down, each request would stall the rest of its pipeline.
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
			still := r.retryableRequests(b, replies, sent) // recompute: a request that was just decided may make it unsafe to retry earlier ones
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

// sendAttempt resends the given requests of b, using retry as the batch. It stores their decisions in replies, and
// returns the requests that need another attempt.
func (r resender) sendAttempt(retry, b *Batch, requests []retryableRequest, replies [][]byte) (left []retryableRequest) {
	retry.Requests, retry.Out = retry.Requests[:0], nil // do not reuse Out: replies still points into it
	for _, q := range requests {
		retry.Requests = append(retry.Requests, r.withLastingReceipts(b.Requests[q.index]))
	}
	dispatcher{r.asker, retry}.submit("")
	if retry.Outcome != store.Decided {
		return requests
	}
	for k, reply := range retry.splitReplies() {
		if check.OutcomeOf(reply) != store.Decided {
			left = append(left, requests[k])
		} else if note, ok := r.judgeReply(b, requests[k].index, reply); ok {
			replies[requests[k].index] = reply
			b.noteFailure(requests[k].index, note)
			r.asker.Resent.Add(1)
		}
	}
	return append(left, requests[len(retry.Requests):]...)
}

// retryableRequests returns the requests to retry, in pipeline order. It omits a request if a later command that
// depends on it has already been decided, because the retry would reorder the two.
func (r resender) retryableRequests(b *Batch, replies [][]byte, sent time.Time) (all []retryableRequest) {
	var overtaken slot.Set
	laterIDs := map[string]bool{} // IDs of later, decided checks; retrying an earlier SETTLE would release their leases
	table, policies := r.asker.Table, r.asker.policies()
	hasPolicy := func(name []byte) bool { return policies.findPolicy(name) != nil }
	for i, request := range slices.Backward(b.Requests) {
		cmd := table.All[request.Cmd]
		slots, place := table.Slots(cmd, request.Args, hasPolicy, nil)
		outcome := check.OutcomeOf(replies[i])
		if outcome == store.Unknown && !slices.ContainsFunc(slots, overtaken.Has) && !settlesAnyID(cmd, request.Args, laterIDs) {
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
		if command.IsReport(cmd, request.Args) { // a report that found no receipt has left nothing behind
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

// collectIDs adds the command's request and lease IDs to ids. The command must be a check, such as LIMIT or
// THROTTLE.
func collectIDs(ids map[string]bool, cmd *command.Command, args [][]byte) {
	kind := check.CommandNamed(cmd.Name)
	if kind == check.NoCommand {
		var o check.Options
		// Ignore the error. The command was decided, so it is valid. Parse can still fail for CL.THROTTLE, whose
		// last arguments are not options.
		_ = o.Parse(args[4:], check.OptAll)
		ids[string(o.ID)] = true
		return
	}
	c := check.Parse(kind, args)
	defer c.Free()
	for i := range c.Limits {
		ids[string(c.IDOf(&c.Limits[i]))] = true
	}
}

// settlesAnyID reports whether a command is a SETTLE of one of these IDs.
func settlesAnyID(cmd *command.Command, args [][]byte, ids map[string]bool) bool {
	for at := 2; cmd.Name == "settle" && at < len(args); at += cmd.Step {
		if ids[string(args[at])] {
			return true
		}
	}
	return false
}

// foundAllReceipts reports whether a SETTLE found a receipt for every entry, that is, its reply contains no 0.
// Retrying an earlier request then cannot change the SETTLE's result.
func foundAllReceipts(reply []byte) bool {
	reader, count := resp.NewCursor(reply), int64(1)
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
