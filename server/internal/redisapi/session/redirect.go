package session

import "github.com/stint-dev/stint/engine/store"

// On the Cluster port, a command for another node gets MOVED and does not run. The client resends only that
// command.
//
// A transaction is redirected whole or not at all, depending on its first command. Otherwise go-redis would resend
// only the commands that got MOVED, as a new transaction. After WATCH nothing is redirected, because the watch
// exists only on this connection.

// splitAtRedirect returns the leading items that run on this node. If the first item must be redirected, it returns
// the MOVED error instead.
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

// countUnredirected counts the leading items that need no redirect. The first atLeast items count without being
// checked. Progress is cached in w, so each item is examined once, even if every item is a separate batch.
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

// runOnClusterPort runs the connection command in w.ctx for a Redis Cluster client.
func (s *Session) runOnClusterPort(w *pipelineWork) {
	s.port.Run(&w.ctx)
	if name := w.ctx.Cmd.FullName(); name == "readwrite" || name == "reset" {
		w.unredirectedEnd = 0 // READONLY mode has ended, so later reads may need a redirect
	}
}

// replyMoved appends a MOVED error. In an open transaction, the remaining commands get the same error.
func (s *Session) replyMoved(item *store.Request, line string, out []byte) []byte {
	if s.tx != nil && s.tx.open {
		s.tx.moved = line
	}
	return s.rejectCommand(item, line, out)
}
