package session

import "github.com/stint-dev/stint/engine/store"

// On the Cluster port, a command that belongs elsewhere gets MOVED and does not run. The client sends it again, and
// nothing else.
//
// A transaction is redirected whole or not at all, by its first command: go-redis would send only the commands that got
// MOVED, as a new transaction. After WATCH nothing is redirected, because the watch exists only on this connection.

// splitAtRedirect returns the items at the beginning that stay here. If there is none, it returns the MOVED of the first.
func (s *Session) splitAtRedirect(w *pipelineWork, items []store.Request) (stay []store.Request, moved string) {
	if t := s.tx; t != nil {
		switch first := &items[0]; {
		case t.moved != "" && first.Cmd != rejectedCmd && s.commandAt(first.Cmd).Group != "transactions" && !s.isCommandNamed(first, "reset") && !s.isCommandNamed(first, "quit"):
			return nil, t.moved
		case len(t.watched) > 0, len(t.queue) > 0, t.aborted:
			return items[:s.countUnredirected(w, items, 1)], ""
		}
	}
	if n := s.countUnredirected(w, items, 0); n > 0 {
		return items[:n], ""
	}
	r, _ := s.port.Redirect(s.commandAt(items[0].Cmd), items[0].Args)
	return nil, r.Line()
}

// countUnredirected counts the items before the first that may be redirected; the first few stay anyway. It looks at each item of
// a pipeline once, even if every one is a batch of its own.
func (s *Session) countUnredirected(w *pipelineWork, items []store.Request, atLeast int) int {
	n := min(max(w.unredirectedEnd-w.next, atLeast), len(items))
	for ; n < len(items); n++ {
		if item := &items[n]; item.Cmd != rejectedCmd {
			if _, ok := s.port.Redirect(s.commandAt(item.Cmd), item.Args); ok {
				break
			}
		}
	}
	w.unredirectedEnd = w.next + n
	return n
}

// runOnClusterPort runs the connection command of w.ctx.
func (s *Session) runOnClusterPort(w *pipelineWork) {
	s.port.Run(&w.ctx)
	if name := w.ctx.Cmd.FullName(); name == "readwrite" || name == "reset" {
		w.unredirectedEnd = 0 // reads that would have stayed are redirected now
	}
}

// replyMoved replies MOVED, and makes it the reply to the rest of an open transaction.
func (s *Session) replyMoved(item *store.Request, line string, out []byte) []byte {
	if s.tx != nil && s.tx.open {
		s.tx.moved = line
	}
	return s.rejectCommand(item, line, out)
}
