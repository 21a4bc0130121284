package dispatch

import (
	"bytes"
	"cmp"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Ask passes the batch to the store and waits for the decision. The store may run only a prefix of the batch, and
// then shortens b.Requests. Afterwards b.Out has a reply to each of b.Requests. The outcome covers the whole batch:
//
//   - Decided: the store or a failure mode has answered every request. In an HTTP, Envoy or sidecar batch,
//     individual replies may still be the error CLUSTERDOWN.
//   - NotApplied: some replies are the error CLUSTERDOWN. Nothing was applied, so all requests may be sent again.
//   - Unknown: some replies are the error INDETERMINATE. Only requests with IDs may be sent again.
func (a *Asker) Ask(b *Batch) store.Outcome {
	a.recordSendTime(b)
	dispatcher{a, b}.submit("")
	return a.Await(b)
}

// recordSendTime sets b.sent, from which the resender computes its deadlines.
func (a *Asker) recordSendTime(b *Batch) {
	if a.canResend(b) {
		b.sent = time.Now()
	}
}

// Await waits for the store, if necessary, and completes the batch's replies. It is the second half of Ask, and
// must also be called after Submit.
func (a *Asker) Await(b *Batch) store.Outcome {
	if b.waiting {
		<-b.done
	}
	b.waiting, b.answered = false, nil
	partial := b.Outcome == store.Decided && b.Why != ""
	if (b.Outcome == store.Unknown || partial) && a.canResend(b) {
		a.resender().resendUnknown(b, b.sent)
	}
	outcome := dispatcher{a, b}.completeReplies()
	if b.checks != nil {
		return b.checks.finishReplies(outcome)
	}
	return outcome
}

// canResend reports whether b's requests with IDs are retried after a failover. Batches from a sidecar are not. The
// sidecar retries them itself, and a retry here would make all its callers wait for one request.
func (a *Asker) canResend(b *Batch) bool { return a.Timeout != 0 && !b.Unrelated }

// dispatcher passes one batch to the store, and answers the requests that the store has not decided.
type dispatcher struct {
	asker *Asker
	batch *Batch
}

// submit passes the batch to the store and waits for the result. If rejection is not empty, it marks the batch as
// not applied instead, with rejection as the reason.
func (d dispatcher) submit(rejection string) {
	if d.prepareBatch(rejection) && !d.asker.Store.Run(&d.batch.Batch) {
		<-d.batch.done
	}
}

// prepareBatch resets the batch's result, and reports whether the batch may be sent to the store.
func (d dispatcher) prepareBatch(rejection string) bool {
	b := d.batch
	b.Outcome, b.Why, b.start, b.Batch.Modes, b.notes = store.Decided, "", len(b.Out), b.Modes, nil
	if d.asker.Partial {
		d.sampleUnknownTiers()
	}
	if reason := cmp.Or(d.asker.Exclusion(), rejection); reason != "" {
		b.Outcome = store.NotApplied
		b.SetReason(store.CauseOther.Reason(reason))
		return false
	}
	return true
}

// completeReplies gives each request of a submitted batch a reply, and returns the outcome for Ask.
func (d dispatcher) completeReplies() store.Outcome {
	a, b := d.asker, d.batch
	outcome := store.Decided
	switch b.Outcome {
	case store.Decided:
		if a.Told != nil {
			blockCache{a.Told, a.Table}.cacheBlocks(b, a.decisionTime)
		}
		b.Applied = true
		if a.Partial && b.Why != "" {
			return d.completePartialReplies()
		}
		a.outages().recordSuccess()
	case store.NotApplied:
		if len(b.Requests) == 1 && b.Reason().Cause == store.CauseUnknownCommand {
			// This is not an outage: the leader lacks the command during a rolling upgrade, and still decides the
			// rest of the pipeline.
			d.writeError(0, "ERR "+b.Why)
			return store.Decided
		}
		a.outages().recordFailure(b.Why)
		for i := range b.Requests {
			outcome = d.answerNotApplied(i, command.ErrDown(b.Why), outcome)
		}
	default:
		b.Applied = true
		for i := range b.Requests {
			outcome = d.answerUnknownOutcome(i, command.ErrIndeterminate(b.Why), outcome)
		}
	}
	return outcome
}

// completePartialReplies answers the requests that a Partial store has not decided, and keeps the other replies.
func (d dispatcher) completePartialReplies() store.Outcome {
	b, outcome := d.batch, store.Decided
	replies := splitReplies(bytes.Clone(b.Out[b.start:]), len(b.Requests))
	b.Out = b.Out[:b.start]
	for i, reply := range replies {
		line, _ := resp.ErrorOf(reply)
		switch check.OutcomeOf(reply) {
		case store.NotApplied:
			d.asker.outages().recordFailure(b.Why)
			outcome = d.answerNotApplied(i, string(line), outcome)
		case store.Unknown:
			outcome = d.answerUnknownOutcome(i, string(line), outcome)
		default:
			b.Out = append(b.Out, reply...)
		}
	}
	return outcome
}

// answerNotApplied writes the reply to request i, which the store did not apply. line is the store's error. It
// returns the batch's updated outcome.
func (d dispatcher) answerNotApplied(i int, line string, outcome store.Outcome) store.Outcome {
	a, b := d.asker, d.batch
	a.releaseLocalLeases(&b.Requests[i])
	// Clients tell the outages of shards apart by the reason, and b.Why may name another request's shard.
	why, hasOwnReason := strings.CutPrefix(line, command.ErrDown(""))
	if !hasOwnReason {
		why = b.Why
	}
	f := newFallback(a, &b.Requests[i], b.callerFailureModes(i), check.NotApplied)
	defer f.free()
	switch {
	case f.command == check.CmdEnforce && !b.isQuery(): // the ENFORCE is from a sidecar, which applies its rules' failure modes itself
		f.disableFailureModes()
		f.strictest.isCheck = false
	case f.isFailErrorMode() && f.check.SpansSlots() && store.ParseReply(line).Cause == store.CauseSomeKeys:
		// The router has already applied the failure modes of the limits on the unavailable shard. The failure
		// modes of the limits on healthy shards must not apply.
		f.disableFailureModes()
		b.noteFailure(i, noteShardLost)
	}
	// Some clients resend a whole pipeline after CLUSTERDOWN, so once one request gets that error, the later ones
	// get it too. CHECK, HTTP and Envoy requests are exempt. Their callers may fail open on an error, so passing
	// the error on would leave the later requests unlimited.
	answerable := outcome != store.NotApplied || b.isFromCheck(i) || b.isQuery()
	if answerable && a.Exclusion() == "" && d.writeFallback(f, why) {
		a.outages().countFallback(f.decidingFailureMode())
		return outcome
	}
	failed := f.strictest
	failed.mode = policy.FailError
	a.outages().countFallback(failed)
	switch {
	case b.isQuery(), b.Unrelated && b.Reason().Cause == store.CauseSomeKeys: // HTTP, Envoy and sidecar batches are never resent as a whole, so only this request fails
		d.writeError(i, command.ErrDown(why))
		return outcome
	case b.Applied:
		d.writeError(i, command.ErrIndeterminate(why))
		return store.Unknown
	}
	d.writeError(i, command.ErrDown(why))
	return store.NotApplied
}

// writeFallback appends f's reply to the batch. If f's verdict is Fail, it appends nothing and returns false.
func (d dispatcher) writeFallback(f *fallback, why string) bool {
	b := d.batch
	w := resp.Writer{B: b.Out}
	if b.Fallback {
		check.WriteFallbackMark(&w, command.ErrDown(why))
	}
	out, verdict := f.appendReply(w.B)
	if verdict == check.Fail {
		return false
	}
	if !b.Fallback || !b.Unrelated { // a sidecar does its own counting for the fallback replies that it uses
		f.countUnrecordedUsage(out[len(w.B):], b.Fallback)
	}
	b.Out = out
	return true
}

// answerUnknownOutcome writes the reply to request i, which may or may not have been applied. The reply is a denial
// if one applies, and otherwise the error in line. It returns the batch's updated outcome.
func (d dispatcher) answerUnknownOutcome(i int, line string, outcome store.Outcome) store.Outcome {
	d.asker.Unknown.Add(1)
	d.asker.releaseLocalLeases(&d.batch.Requests[i])
	if !d.batch.isQuery() && d.writeDenialForLostReply(i, line) { // a query applies the failure modes itself
		return outcome
	}
	d.writeError(i, line)
	return store.Unknown
}

// writeDenialForLostReply appends a denial for a request whose reply was lost, and reports whether it did.
//
// LIMIT and LIMITALL are denied only for a blocked or banned key, because their denial guarantees that nothing was
// charged. A CHECK may also be denied by a failure mode, because its reply can state that the outcome is unknown.
func (d dispatcher) writeDenialForLostReply(i int, line string) bool {
	b := d.batch
	f := newFallback(d.asker, &b.Requests[i], nil, check.LostReply)
	defer f.free()
	if !b.isFromCheck(i) {
		f.disableFailureModes()
	}
	out, verdict := f.appendReply(b.Out)
	if verdict != check.Deny {
		return false
	}
	b.Out = out
	if by := f.decidingFailureMode(); by.mode == policy.FailClosed {
		d.asker.outages().recordFailureAndFallback(line, by)
		b.noteFailure(i, noteReplyLost)
	}
	return true
}

// writeError appends line as the error reply to request i.
func (d dispatcher) writeError(i int, line string) {
	b := d.batch
	before := len(b.Out)
	w := resp.Writer{B: b.Out}
	w.Error(line)
	b.Out = w.B
	if d.asker.Failed != nil {
		d.asker.Failed(b.Requests[i].Cmd, b.Out[before:])
	}
}
