package session

import "github.com/stint-dev/stint/engine"

// prefetchScriptKeys loads the first key of each upcoming script into the CPU cache. On a single node each script
// is a batch of its own, so the store cannot overlap their cache misses as it does for plain commands. The item at
// w.next is a script.
func (s *Session) prefetchScriptKeys(w *pipelineWork) {
	ks, cmd := s.server.Asker.State, w.items[w.next].Cmd
	if w.next < w.prefetchedEnd || s.server.Cluster != nil || ks == nil {
		return
	}
	var keys [engine.MaxAhead][]byte
	n := 0
	for _, item := range w.items[w.next:min(w.next+len(keys), len(w.items))] {
		if item.Cmd != cmd || len(item.Args) < 4 || string(item.Args[2]) == "0" {
			break
		}
		keys[n] = item.Args[3]
		n++
	}
	if n < 2 {
		return
	}
	ks.BeginInto(&w.tx, 0)
	w.tx.Select(s.conn.DB)
	w.prefetchedEnd = w.next + w.tx.Ahead(keys[:n])
	w.tx.End()
}
