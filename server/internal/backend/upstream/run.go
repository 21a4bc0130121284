package upstream

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Soft limits on the size of the commands that one batch forwards, in bytes. They keep the shared pipeline to the
// upstream fair. With congestionThreshold bytes in flight the upstream is already busy, so each batch adds only a
// command or two, and its session sends the rest later. A quiet client thus waits behind only a command or two from
// each other client, however deep their pipelines are.
const (
	maxForwarded          = 1 << 20
	congestionThreshold   = 256 << 10
	maxForwardedCongested = 64
)

// batchScratch holds the reusable buffers for running one batch.
type batchScratch struct {
	call      *call
	forwarded []forwardedRequest
	local     []byte // a copy of the replies that the sidecar produced itself

	spend     func(r *store.Request, out []byte) (reply []byte, answered bool)
	requests  []borrow.Request // buffer for takeFromLoans
	addresses []addressCheck   // in the same order as batchScratch.forwarded
}

// forwardedRequest tracks one request of a batch that is forwarded to the upstream.
type forwardedRequest struct {
	request     int // index in the batch
	at          int // offset in the local replies at which to insert the reply
	first, last int // indexes of the request's commands in call; they differ for a transaction

	call *call // the call that holds the reply
	node *node // the node that the request was sent to; nil if not sent
}

// hitUnavailableShard reports whether the request failed because its shard is unavailable, while the node still
// serves other shards.
func (f forwardedRequest) hitUnavailableShard() bool {
	return errorCause(errorFromReply(f.call.reply(f.last))) == store.CauseSomeKeys
}

func (s *Store) newBatchScratch() *batchScratch {
	w := &batchScratch{call: newCall()}
	w.spend = s.table.Spender(s.o.Keyspace, func(all []command.Spending) bool { return s.takeFromLoans(w, all) })
	return w
}

// Run decides requests from loans where possible, and forwards the rest as one pipeline. It blocks on the upstream,
// so it must not run on an event loop.
func (s *Store) Run(b *store.Batch) bool {
	w := s.scratchPool.Get().(*batchScratch)
	start, head := len(b.Out), &b.Requests[0]
	continued := b.Continued
	maxBytes := maxForwarded
	if s.inFlightBytes.Load() >= congestionThreshold {
		maxBytes = maxForwardedCongested
	}
	for i := range b.Requests {
		r := &b.Requests[i]
		if r.DB != head.DB || r.Proto != head.Proto || len(w.call.commands) > maxBytes || len(b.Out)-start > store.ReplyBytes {
			b.Requests = b.Requests[:i]
			continued = true
			break
		}
		s.decideOrQueueRequest(w, b, i, start)
	}
	if len(w.forwarded) > 0 {
		sent := time.Now()
		s.retryOnNextNode(w, b, s.sendToCurrentNode(w.call, head.DB, head.Proto))
		s.markAddressesUnblocked(w, b, sent)
		s.mergeUpstreamReplies(w, b, start, continued)
	}
	if cap(w.call.commands)+cap(w.call.replies)+cap(w.local) <= maxReusedBuf {
		w.call.reset()
		clear(w.forwarded)
		clear(w.addresses)
		w.forwarded, w.addresses = w.forwarded[:0], w.addresses[:0]
		s.scratchPool.Put(w)
	}
	return true
}

// decideOrQueueRequest replies to request i locally, or adds it to w.call for forwarding. start is the offset of
// the batch's replies in b.Out.
func (s *Store) decideOrQueueRequest(w *batchScratch, b *store.Batch, i, start int) {
	r, addresses := &b.Requests[i], len(w.addresses)
	var answered bool
	b.Out, answered = w.spend(r, b.Out)
	if answered {
		return
	}
	s.reportLoansBeforeRefund(w.call, r)
	first := w.call.count
	rejection := s.Refusal(s.table.All[r.Cmd], r.Args, false)
	if rejection == "" {
		rejection = s.encodeRequest(w.call, r)
	}
	if rejection != "" {
		w.addresses = slices.Delete(w.addresses, addresses, len(w.addresses)) // the request will not be forwarded
		before := len(b.Out)
		b.Out = appendError(b.Out, rejection)
		s.failed(r.Cmd, b.Out[before:])
		return
	}
	w.call.hasGrant = w.call.hasGrant || s.table.All[r.Cmd].Name == "grant"
	w.forwarded = append(w.forwarded, forwardedRequest{request: i, at: len(b.Out) - start, first: first, last: w.call.count - 1})
}

// mergeUpstreamReplies interleaves the upstream's replies with the local replies, in request order. continued is
// true if more of the client's pipeline follows this batch.
func (s *Store) mergeUpstreamReplies(w *batchScratch, b *store.Batch, start int, continued bool) {
	w.local, b.Out = append(w.local[:0], b.Out[start:]...), b.Out[:start]
	var outcomes [store.Unknown + 1]int
	done, reasonsDiffer := 0, false
	for _, f := range w.forwarded {
		b.Out, done = append(b.Out, w.local[done:f.at]...), f.at
		outcome, reason := s.classifyOutcome(f, b)
		outcomes[outcome]++
		if outcome == store.Decided {
			reply, reason := unwrapFallbackReply(f.call.reply(f.last))
			if reason != nil {
				s.handleNodeUnavailable(f.node, reason)
				s.countFallbackUsage(&b.Requests[f.request], reply)
			} else {
				s.detectDegradedReply(reply)
			}
			b.Out = append(b.Out, reply...)
			if reply[0] == '-' {
				s.failed(b.Requests[f.request].Cmd, reply)
			}
		} else {
			isOtherReason := b.Why != "" && b.Why != reason.String()
			reasonsDiffer = reasonsDiffer || isOtherReason
			b.SetReason(reason)
			if outcome == store.NotApplied {
				b.Out = appendError(b.Out, command.ErrDown(b.Why))
			} else {
				b.Out = appendError(b.Out, command.ErrIndeterminate(b.Why))
			}
		}
	}
	b.Out = append(b.Out, w.local[done:]...)
	s.forwarded.Add(int64(outcomes[store.Decided]))
	// Keep b.Outcome if only shards are down. NotApplied would fail the rest of the pipeline, even keys on healthy
	// shards, and would give every request the reason of one shard.
	keepsReplies := reasonsDiffer || (continued && outcomes[store.NotApplied] == len(b.Requests))
	if keepsReplies && w.forwarded[len(w.forwarded)-1].hitUnavailableShard() {
		return
	}
	for _, all := range [...]store.Outcome{store.NotApplied, store.Unknown} {
		if outcomes[all] == len(b.Requests) {
			b.Outcome, b.Out = all, b.Out[:start]
		}
	}
}

// classifyOutcome returns the outcome of a forwarded request and, if it was not decided, the reason.
func (s *Store) classifyOutcome(f forwardedRequest, b *store.Batch) (store.Outcome, store.Reason) {
	call, n := f.call, f.node
	reply := call.reply(f.last)
	switch _, undecided := unwrapFallbackReply(reply); {
	case n == nil:
		return store.NotApplied, reasonFromError(call.err)
	case reply == nil:
		return store.Unknown, reasonFromError(call.err)
	case b.Resent && undecided != nil:
		s.handleNodeUnavailable(n, undecided)
		return store.NotApplied, reasonFromError(n.wrapError(undecided))
	case b.Resent && s.table.All[b.Requests[f.request].Cmd].Name == "limitall" && hasFailureModeRow(reply):
		return store.Unknown, store.CauseSomeKeys.Reason("the upstream applied a failure mode to the retried request")
	case reply[0] != '-':
		return store.Decided, store.Reason{}
	}
	err := errorFromReply(reply)
	ran := false // whether MULTI was rejected and a command may have run outside the transaction
	for i := f.first; i <= f.last; i++ {
		if inner := errorFromReply(call.reply(i)); isPermissionError(inner) {
			s.reportError(inner)
		} else if i > f.first && errorFromReply(call.reply(f.first)) != nil {
			ran = ran || inner == nil || isIndeterminateError(inner)
		}
	}
	if isUnavailableError(err) {
		s.handleNodeUnavailable(n, err)
	}
	switch {
	case ran:
		return store.Unknown, reasonFromError(n.wrapError(errorFromReply(call.reply(f.first))))
	case isIndeterminateError(err):
		return store.Unknown, reasonFromError(n.wrapError(err))
	case isUnavailableError(err):
		return store.NotApplied, reasonFromError(n.wrapError(err))
	case isPermissionError(err) && s.table.All[b.Requests[f.request].Cmd].Policies != nil:
		s.deniedAt.Store(new(time.Now()))
		return store.NotApplied, reasonFromError(n.wrapError(err))
	}
	return store.Decided, store.Reason{}
}

func reasonFromError(err error) store.Reason { return store.CauseOther.Reason(err.Error()) }

func appendError(out []byte, line string) []byte {
	w := resp.Writer{B: out}
	w.Error(line)
	return w.B
}
