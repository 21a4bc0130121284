package session

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
)

// A limiter loads a dozen scripts when it starts. In a cluster, neighbouring loads of a pipeline share commits.

// maxLoads bounds the loads that are sent together. Their texts are bounded like a shared batch, so that all are
// decided within the time for one.
const maxLoads = 64

// runLoads runs the loads of the next item, which is a SCRIPT LOAD or an EXEC.
func (s *Session) runLoads(w *work, loads []store.Request, out []byte) []byte {
	if w.next >= w.loadsEnd {
		items, _ := s.permitted(w)
		ahead := s.leadingLoads(items[1:])
		var texts [][]byte
		room := maxShared
		for _, r := range slices.Concat(loads, ahead) {
			if !s.is(&r, "script|load") {
				continue
			}
			room -= len(r.Args[2])
			if room < 0 || len(texts) == maxLoads {
				break
			}
			texts = append(texts, r.Args[2])
		}
		w.load, w.loadsEnd = s.server.Scripts.LoadTogether(texts), w.next+1+len(ahead)
	}
	load := *s.command(loads[0].Cmd)
	load.Conn = w.load
	for _, r := range loads {
		out = s.runConn(w, &load, r.Args, out)
	}
	return out
}

// leadingLoads returns the items at the beginning that are loads, or whole transactions of nothing else.
func (s *Session) leadingLoads(items []store.Request) []store.Request {
	end, open, loads := 0, false, 1
	for i := range items {
		switch item := &items[i]; {
		case s.is(item, "script|load") && loads < maxLoads:
			loads++
		case s.is(item, "multi") && !open, s.is(item, "exec") && open && i > end+1:
			open = !open
		default:
			return items[:end]
		}
		if !open {
			end = i + 1
		}
	}
	return items[:end]
}

// onlyLoads reports whether the transaction does nothing but load scripts, as bottleneck's do on every new connection.
func (t *transaction) onlyLoads(s *Session) bool {
	return len(t.queue) > 0 && len(t.watched) == 0 && !slices.ContainsFunc(t.queue, func(r store.Request) bool {
		return !s.is(&r, "script|load") || (s.access.rights != nil && s.access.rights.Check(s.command(r.Cmd), r.Args) != nil)
	})
}

// execLoads runs such a transaction without the store. Loads succeed without a quorum too; an EXEC of no commands would
// add a round trip, and fail.
func (s *Session) execLoads(w *work, item *store.Request, out []byte) []byte {
	exec, queue := *s.command(item.Cmd), s.tx.queue
	exec.Conn = func(c *command.ConnCtx) { c.W.Array(len(queue)) }
	out = s.runConn(w, &exec, item.Args, out) // so that EXEC is counted
	return s.runLoads(w, queue, out)
}
