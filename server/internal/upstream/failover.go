package upstream

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/unbilled"
)

// splitFallback returns the answer of a node's failure mode and the error that it stands in for, or else the reply
// and nil.
func splitFallback(reply []byte) (answer []byte, why error) {
	line, answer := check.CutFallbackMark(reply)
	if line == nil {
		return reply, nil
	}
	return answer, replyError(line[:min(len(line), maxError)])
}

// countFallback counts the answer of a node's failure mode as unrecorded usage. The node cannot, because it does not know
// whether the sidecar uses its answer or asks another node.
func (s *Store) countFallback(r *store.Request, reply []byte) {
	answer := unbilled.Answer{Command: check.CommandNamed(s.table.All[r.Cmd].Name), Request: r, Reply: reply}
	answer.Count(s.o.Keyspace, s.Now())
}

// hasFailureMode reports whether a failure mode has answered one of the limits in the reply to LIMITALL. A node that
// lacks only some of their shards does not mark that as a fallback.
func hasFailureMode(reply []byte) bool {
	reader := check.NewReader(reply)
	rows, _ := reader.Rows(check.CmdLimitAll, nil) // an error has none
	return slices.ContainsFunc(rows, func(r check.Row) bool { return r.Reason.IsFailureMode() })
}

// failover gives up a node that cannot decide, and repeats on the next one the requests that it has not applied.
// Their gaps then point to the second call, unless that has no better reply.
func (s *Store) failover(w *work, b *store.Batch, n *node) {
	var again *call
	var gaps []*gap
	for i := range w.gaps {
		g := &w.gaps[i]
		g.call, g.node = w.call, n
		reply := w.call.reply(g.last)
		_, why := splitFallback(reply)
		if why == nil {
			why = errorOf(reply)
		}
		// Commands of a transaction may have run one by one, and other keys still need a node that lacks a shard.
		if !isDown(why) || g.first != g.last || causeOf(why) == store.CauseSomeKeys {
			continue
		}
		s.giveUp(n, why)
		if len(s.o.Addrs) > 1 {
			if again == nil {
				again = newCall()
			}
			s.encode(again, &b.Requests[g.request])
			gaps = append(gaps, g)
		}
	}
	if again == nil {
		return
	}
	next := s.exchange(again, b.Requests[0].DB, b.Requests[0].Proto)
	for i := 0; next != nil && i < len(gaps); i++ {
		if err := errorOf(again.reply(i)); isDown(err) {
			s.avoid(next, err)
		} else {
			gaps[i].call, gaps[i].node, gaps[i].first, gaps[i].last = again, next, i, i
		}
	}
}
