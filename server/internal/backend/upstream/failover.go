package upstream

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command/billing"
	"github.com/stint-dev/stint/server/resp"
)

// unwrapFallbackReply splits a reply produced by a node's failure mode into the inner reply and the underlying
// error. Any other reply is returned unchanged, with a nil error.
func unwrapFallbackReply(reply []byte) (answer []byte, reason error) {
	line, answer := check.CutFallbackMark(reply)
	if line == nil {
		return reply, nil
	}
	return answer, replyError(line[:min(len(line), maxError)])
}

// countFallbackUsage counts the units allowed by an upstream node's failure mode as unrecorded usage. The node
// cannot count them, because it does not know whether the sidecar will use the reply or retry on another node.
func (s *Store) countFallbackUsage(r *store.Request, reply []byte) {
	answer := billing.FallbackReply{Command: check.CommandNamed(s.table.All[r.Cmd].Name), Request: r, Reply: reply}
	answer.Count(s.o.Keyspace, s.Now())
}

// hasFailureModeRow reports whether any row of a LIMITALL reply came from a failure mode. When some of the limits'
// shards were available, the reply is not marked as a fallback, so the rows must be checked.
func hasFailureModeRow(reply []byte) bool {
	reader := resp.NewCursor(reply)
	rows, _ := check.ReadRows(&reader, check.CmdLimitAll, nil) // an error reply has no rows
	return slices.ContainsFunc(rows, func(r check.Row) bool { return r.Reason.IsFailureMode() })
}

// retryOnNextNode checks the replies from n. If n could not decide, it is marked as failed, and the unapplied
// requests are retried on the next node. Their entries in w.forwarded then point to the retry, unless the next node
// is unavailable too.
func (s *Store) retryOnNextNode(w *batchScratch, b *store.Batch, n *node) {
	var again *call
	var retried []*forwardedRequest
	var positions []int // of the retried requests' commands in again
	for i := range w.forwarded {
		f := &w.forwarded[i]
		f.call, f.node = w.call, n
		reply := w.call.reply(f.last)
		_, reason := unwrapFallbackReply(reply)
		if reason == nil {
			reason = errorFromReply(reply)
		}
		// Do not retry a transaction, whose commands may have run individually. Keep a node that has only lost a
		// shard, because it still serves other keys.
		if !isUnavailableError(reason) || f.first != f.last || errorCause(reason) == store.CauseSomeKeys {
			continue
		}
		s.markNodeFailed(n, reason)
		if len(s.o.Addrs) > 1 {
			if again == nil {
				again = newCall()
			}
			s.reportLoansBeforeRefund(again, &b.Requests[f.request])
			s.encodeRequest(again, &b.Requests[f.request])
			retried = append(retried, f)
			positions = append(positions, again.count-1)
		}
	}
	if again == nil {
		return
	}
	next := s.sendToCurrentNode(again, b.Requests[0].DB, b.Requests[0].Proto)
	for i := 0; next != nil && i < len(retried); i++ {
		at := positions[i]
		if err := errorFromReply(again.reply(at)); isUnavailableError(err) {
			s.handleNodeUnavailable(next, err)
		} else {
			retried[i].call, retried[i].node, retried[i].first, retried[i].last = again, next, at, at
		}
	}
}
