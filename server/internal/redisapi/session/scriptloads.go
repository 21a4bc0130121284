package session

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// A rate limiter library may load a dozen scripts at startup. In a cluster, consecutive SCRIPT LOADs in a pipeline
// therefore share Raft commits.

// maxLoads is the maximum number of SCRIPT LOADs replicated together. Their total size is limited to
// maxSharedBatchBytes, so that all complete within the time allowed for a single load.
const maxLoads = 64

// runScriptLoads runs the SCRIPT LOADs of the next item, which is either a SCRIPT LOAD itself or an EXEC that
// contains them.
func (s *Session) runScriptLoads(w *pipelineWork, loads []store.Request, out []byte) []byte {
	if w.next >= w.loadsEnd {
		items, _ := s.leadingPermittedCommands(w)
		ahead := s.leadingScriptLoads(items[1:])
		var texts [][]byte
		bytesLeft := maxSharedBatchBytes
		for _, r := range slices.Concat(loads, ahead) {
			if !s.isCommandNamed(&r, "script|load") {
				continue
			}
			bytesLeft -= len(r.Args[2])
			if bytesLeft < 0 || len(texts) == maxLoads {
				break
			}
			texts = append(texts, r.Args[2])
		}
		w.load, w.loadsEnd = s.server.Scripts.LoadTogether(texts), w.next+1+len(ahead)
	}
	load := *s.commandAt(loads[0].Cmd)
	load.Conn = w.load
	for _, r := range loads {
		out = s.runConnCommand(w, &load, r.Args, out)
	}
	return out
}

// leadingScriptLoads returns the leading items that are SCRIPT LOADs, or complete transactions of only SCRIPT
// LOADs.
func (s *Session) leadingScriptLoads(items []store.Request) []store.Request {
	end, open, loads := 0, false, 1
	for i := range items {
		switch item := &items[i]; {
		case s.isCommandNamed(item, "script|load") && loads < maxLoads:
			loads++
		case s.isCommandNamed(item, "multi") && !open, s.isCommandNamed(item, "exec") && open && i > end+1:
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

// hasOnlyScriptLoads reports whether the transaction only loads scripts. The rate limiter library Bottleneck sends
// such a transaction on every new connection.
func (t *transaction) hasOnlyScriptLoads(s *Session) bool {
	return len(t.queue) > 0 && len(t.watched) == 0 && !slices.ContainsFunc(t.queue, func(r store.Request) bool {
		return !s.isCommandNamed(&r, "script|load") || (s.access.rights != nil && s.access.rights.Check(s.commandAt(r.Cmd), r.Args) != nil)
	})
}

// execScriptLoads runs a transaction of only SCRIPT LOADs, bypassing the store. Sending the store an empty EXEC
// would add a round trip, and would fail without a quorum, whereas SCRIPT LOAD succeeds.
func (s *Session) execScriptLoads(w *pipelineWork, item *store.Request, out []byte) []byte {
	exec, queue := *s.commandAt(item.Cmd), s.tx.queue
	exec.Conn = func(c *command.ConnCtx) { c.W.Array(len(queue)) }
	out = s.runConnCommand(w, &exec, item.Args, out) // write the array header through runConnCommand, so that the stats count the EXEC
	return s.runScriptLoads(w, queue, out)
}
