package ask

import (
	"bytes"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/frame"
	"github.com/stint-dev/stint/server/resp"
)

// A request with an ID counts once however often it is sent, so a failover need not end in INDETERMINATE. Only a decision
// replaces that error. CLUSTERDOWN, another error or a failure mode would tell the caller that nothing was charged.

// In multiples of Asker.Timeout.
const (
	resendTimeouts  = 5 // how long requests are sent again; by default, enough to replace a silent leader twice
	attemptTimeouts = 2 // how long one attempt may take to reach a leader: a sidecar waits for a node, and that for its leader
)

// resendPause keeps a store that fails at once from being called in a tight loop.
const resendPause = 25 * time.Millisecond

// doubtful is a request whose outcome is unknown, and which can be sent again.
type doubtful struct {
	index int       // in its batch
	until time.Time // a later attempt could arrive after the receipt has expired
}

// resend sends the idempotent requests of a batch again whose outcome is unknown. It may leave the batch
// decided in part, as a Partial store does. sent is a time before the first attempt.
func (a *Asker) resend(b *Batch, sent time.Time) {
	replies := b.replies()
	left := a.doubtful(b, replies, sent)
	if len(left) == 0 {
		return
	}
	// In a long outage, such as that of one shard, each request would hold up the rest of its pipeline.
	window := resendTimeouts * a.Timeout
	if at := a.resentInVain.Load(); at != nil && time.Since(*at) < window {
		window = 0
	}
	again, deadline := NewBatch(), time.Now().Add(window)
	again.Resent = true
	for {
		left = slices.DeleteFunc(left, func(d doubtful) bool { return time.Now().After(d.until) })
		if len(left) == 0 {
			break
		}
		before := len(left)
		left = a.attempt(again, b, left, replies)
		if len(left) < before {
			still := a.doubtful(b, replies, sent) // those that were just decided may have overtaken others
			left = slices.DeleteFunc(left, func(d doubtful) bool { return !slices.Contains(still, d) })
			continue
		}
		if cause := again.Reason().Cause; cause == store.CauseStopping || cause == store.CauseFailed || a.Exclusion() != "" {
			break
		}
		if !time.Now().Before(deadline) {
			a.resentInVain.Store(new(time.Now()))
			break
		}
		time.Sleep(resendPause)
	}
	if !slices.ContainsFunc(replies, func(reply []byte) bool { return outcomeOf(reply) != store.Decided }) {
		b.Why = ""
	}
	b.Outcome, b.Out = store.Decided, append(b.Out[:b.start], slices.Concat(replies...)...)
}

// attempt sends some requests of b in the batch again, puts their decisions into replies, and returns those that the
// store has not answered.
func (a *Asker) attempt(again, b *Batch, requests []doubtful, replies [][]byte) (left []doubtful) {
	again.Requests, again.Out = again.Requests[:0], nil // replies keeps parts of the last Out
	for _, d := range requests {
		again.Requests = append(again.Requests, b.Requests[d.index])
	}
	a.run(again)
	if again.Outcome != store.Decided {
		return requests
	}
	for k, reply := range again.replies() {
		if outcomeOf(reply) != store.Decided {
			left = append(left, requests[k])
		} else if len(reply) > 0 && reply[0] != '-' {
			replies[requests[k].index] = reply
			a.Resent.Add(1)
		}
	}
	return append(left, requests[len(again.Requests):]...)
}

// replies returns the reply to each request of a batch that is Decided or Unknown. They share the memory of Out.
func (b *Batch) replies() [][]byte {
	if b.Outcome == store.Unknown {
		var w resp.Writer
		w.Error(command.ErrIndeterminate(b.Why))
		return slices.Repeat([][]byte{w.B}, len(b.Requests))
	}
	all, rest := make([][]byte, len(b.Requests)), b.Out[b.start:]
	for i := range all {
		size := frame.Size(rest)
		all[i], rest = rest[:size], rest[size:]
	}
	return all
}

// doubtful returns the requests to send again, in their order. It leaves out those that would take effect after a
// later command of the pipeline that depends on them.
func (a *Asker) doubtful(b *Batch, replies [][]byte, sent time.Time) (all []doubtful) {
	var overtaken slot.Set
	reused := map[string]bool{} // IDs of later checks; an earlier SETTLE would release their leases
	hasPolicy := func(name []byte) bool { return a.policy(name) != nil }
	for i, r := range slices.Backward(b.Requests) {
		cmd := a.Table.All[r.Cmd]
		slots, place := a.Table.Slots(cmd, r.Args, hasPolicy, nil)
		outcome := outcomeOf(replies[i])
		if outcome == store.Unknown && !slices.ContainsFunc(slots, overtaken.Has) && !settlesAny(cmd, r.Args, reused) {
			if ttl := command.IdempotentFor(cmd, r.Args); ttl > 0 {
				all = append(all, doubtful{i, sent.Add(ttl - attemptTimeouts*a.Timeout)})
			}
		}
		for at := 1; outcome == store.Decided && cmd.Policies != nil && at < len(r.Args); at++ {
			if command.EqualFold(r.Args[at-1], "ID") {
				reused[string(r.Args[at])] = true
			}
		}
		if outcome != store.Decided || mayOvertake(cmd, replies[i]) {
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

// settlesAny reports whether a command is a SETTLE of one of these IDs.
func settlesAny(cmd *command.Command, args [][]byte, ids map[string]bool) bool {
	for at := 2; cmd.Name == "settle" && at < len(args); at += cmd.Step {
		if ids[string(args[at])] {
			return true
		}
	}
	return false
}

// mayOvertake reports whether a command that was decided is independent of earlier requests: it is a check, or a SETTLE
// that has found all its receipts.
func mayOvertake(cmd *command.Command, reply []byte) bool {
	return cmd.Policies != nil || (cmd.Name == "settle" && !bytes.Contains(reply, []byte(":0\r\n")))
}
