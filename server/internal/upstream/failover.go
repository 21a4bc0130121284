package upstream

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/unbilled"
)

// unwrapFallbackReply returns the answer of a node's failure mode and the error that it stands in for, or else the reply
// and nil.
func unwrapFallbackReply(reply []byte) (answer []byte, reason error) {
	line, answer := check.CutFallbackMark(reply)
	if line == nil {
		return reply, nil
	}
	return answer, replyError(line[:min(len(line), maxError)])
}

// countFallbackUsage counts the answer of a node's failure mode as unrecorded usage. The node cannot, because it does not know
// whether the sidecar uses its answer or asks another node.
func (s *Store) countFallbackUsage(r *store.Request, reply []byte) {
	answer := unbilled.Answer{Command: check.CommandNamed(s.table.All[r.Cmd].Name), Request: r, Reply: reply}
	answer.Count(s.o.Keyspace, s.Now())
}

// hasFailureModeRow reports whether a failure mode has answered one of the limits in the reply to LIMITALL. A node that
// lacks only some of their shards does not mark that as a fallback.
func hasFailureModeRow(reply []byte) bool {
	reader := check.NewReader(reply)
	rows, _ := reader.Rows(check.CmdLimitAll, nil) // an error has none
	return slices.ContainsFunc(rows, func(r check.Row) bool { return r.Reason.IsFailureMode() })
}

// retryOnNextNode gives up a node that cannot decide, and repeats on the next one the requests that it has not applied.
// Their gaps then point to the second call, unless that has no better reply.
func (s *Store) retryOnNextNode(w *batchScratch, b *store.Batch, n *node) {
	var again *call
	var retried []*forwardedRequest
	for i := range w.forwarded {
		f := &w.forwarded[i]
		f.call, f.node = w.call, n
		reply := w.call.reply(f.last)
		_, reason := unwrapFallbackReply(reply)
		if reason == nil {
			reason = errorFromReply(reply)
		}
		// Commands of a transaction may have run one by one, and other keys still need a node that lacks a shard.
		if !isUnavailableError(reason) || f.first != f.last || errorCause(reason) == store.CauseSomeKeys {
			continue
		}
		s.markNodeFailed(n, reason)
		if len(s.o.Addrs) > 1 {
			if again == nil {
				again = newCall()
			}
			s.encodeRequest(again, &b.Requests[f.request])
			retried = append(retried, f)
		}
	}
	if again == nil {
		return
	}
	next := s.sendToCurrentNode(again, b.Requests[0].DB, b.Requests[0].Proto)
	for i := 0; next != nil && i < len(retried); i++ {
		if err := errorFromReply(again.reply(i)); isUnavailableError(err) {
			s.handleNodeUnavailable(next, err)
		} else {
			retried[i].call, retried[i].node, retried[i].first, retried[i].last = again, next, i, i
		}
	}
}
