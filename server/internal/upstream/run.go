package upstream

import (
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/resp"
)

// How many bytes of commands are enough for one batch. All clients share one pipeline to the upstream. So once window
// bytes wait in it, which keeps the upstream busy, each batch adds only a command or two, and the session sends the rest
// later. A quiet client then waits for that much of every other connection, however deep their pipelines are.
const (
	maxForwarded          = 1 << 20
	congestionThreshold   = 256 << 10
	maxForwardedCongested = 64
)

// batchScratch is the memory of one batch.
type batchScratch struct {
	call      *call
	forwarded []forwardedRequest
	local     []byte // a copy of the replies that were made here

	spend     func(r *store.Request, out []byte) (reply []byte, answered bool)
	requests  []borrow.Request // of take
	addresses []addressCheck   // in the order of gaps
}

// forwardedRequest is a request that is forwarded.
type forwardedRequest struct {
	request     int // in the batch
	at          int // where its reply belongs among those that were made here
	first, last int // its commands in the call; several for a transaction

	call *call // that has its reply
	node *node // to which that was sent; nil: it was not
}

// hitUnavailableShard reports whether the request has failed on a node that still decides the keys of other shards.
func (f forwardedRequest) hitUnavailableShard() bool {
	return errorCause(errorFromReply(f.call.reply(f.last))) == store.CauseSomeKeys
}

func (s *Store) newBatchScratch() *batchScratch {
	w := &batchScratch{call: newCall()}
	w.spend = s.table.Spender(s.o.Keyspace, func(all []command.Spending) bool { return s.takeFromLoans(w, all) })
	return w
}

// Run decides what it can from loans, and forwards the rest as one pipeline. It waits for that, so it must not run on
// an event loop.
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
	switch {
	case len(w.forwarded) == 0:
	case s.isEnforceBatch(b) && s.nodeLacksEnforce():
		b.Outcome = store.NotApplied
		b.SetReason(reasonLacksEnforce)
	default:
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

// decideOrQueueRequest answers request i, or adds it to the call. The batch's replies begin at start.
func (s *Store) decideOrQueueRequest(w *batchScratch, b *store.Batch, i, start int) {
	r, first, addresses := &b.Requests[i], w.call.count, len(w.addresses)
	var answered bool
	b.Out, answered = w.spend(r, b.Out)
	if answered {
		return
	}
	rejection := s.Refusal(s.table.All[r.Cmd], r.Args, false)
	if rejection == "" {
		rejection = s.encodeRequest(w.call, r)
	}
	if rejection != "" {
		w.addresses = slices.Delete(w.addresses, addresses, len(w.addresses)) // it gets no gap
		before := len(b.Out)
		b.Out = appendError(b.Out, rejection)
		s.failed(r.Cmd, b.Out[before:])
		return
	}
	w.call.hasGrant = w.call.hasGrant || s.table.All[r.Cmd].Name == "grant"
	w.forwarded = append(w.forwarded, forwardedRequest{request: i, at: len(b.Out) - start, first: first, last: w.call.count - 1})
}

// mergeUpstreamReplies puts the upstream's replies among those that were made here. continued says that more of the pipeline follows.
func (s *Store) mergeUpstreamReplies(w *batchScratch, b *store.Batch, start int, continued bool) {
	w.local, b.Out = append(w.local[:0], b.Out[start:]...), b.Out[:start]
	var outcomes [store.Unknown + 1]int
	done := 0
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
	if outcomes[store.NotApplied] == len(b.Requests) && continued && w.forwarded[len(w.forwarded)-1].hitUnavailableShard() {
		return // NotApplied would end the pipeline, also for the keys of other shards
	}
	for _, all := range [...]store.Outcome{store.NotApplied, store.Unknown} {
		if outcomes[all] == len(b.Requests) {
			b.Outcome, b.Out = all, b.Out[:start]
		}
	}
}

// classifyOutcome says what has become of a forwarded request, and why it was not decided.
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
		return store.Unknown, store.CauseSomeKeys.Reason("a failure mode of the upstream has answered")
	case reply[0] != '-':
		return store.Decided, store.Reason{}
	}
	err := errorFromReply(reply)
	ran := false // a command of a transaction has run by itself, because MULTI was refused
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
	switch text := err.Error(); {
	case ran:
		return store.Unknown, reasonFromError(n.wrapError(errorFromReply(call.reply(f.first))))
	case isIndeterminateError(err):
		return store.Unknown, reasonFromError(n.wrapError(err))
	case isUnavailableError(err):
		return store.NotApplied, reasonFromError(n.wrapError(err))
	case isPermissionError(err) && s.table.All[b.Requests[f.request].Cmd].Policies != nil:
		s.deniedAt.Store(new(time.Now()))
		return store.NotApplied, reasonFromError(n.wrapError(err))
	case s.isEnforceBatch(b) && strings.HasPrefix(text, "ERR unknown command"):
		n.lacksEnforce.Store(true)
		return store.NotApplied, reasonLacksEnforce
	case s.isEnforceBatch(b) && errorCause(err) == store.CauseUnknownCommand:
		return store.NotApplied, reasonLacksEnforce // not remembered: the leader may change while this node stays
	}
	return store.Decided, store.Reason{}
}

func reasonFromError(err error) store.Reason { return store.CauseOther.Reason(err.Error()) }

// reasonLacksEnforce has the cause that makes ask.Asker do without ENFORCE.
var reasonLacksEnforce = store.CauseUnknownCommand.Reason(" ENFORCE: the upstream is of an older release")

// isEnforceBatch reports whether a batch is a gateway's request.
func (s *Store) isEnforceBatch(b *store.Batch) bool {
	return len(b.Requests) == 1 && s.table.All[b.Requests[0].Cmd].Name == "enforce"
}

func (s *Store) nodeLacksEnforce() bool {
	n := s.route.Load().node
	return n != nil && n.lacksEnforce.Load()
}

func appendError(out []byte, line string) []byte {
	w := resp.Writer{B: out}
	w.Error(line)
	return w.B
}
