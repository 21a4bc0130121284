package session

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// Other clients run between two batches, so a batch must not end inside a key run (see command.MaxKeyRun).

// continuesKeyRun reports whether next belongs to the key run of the item before it.
func (s *Session) continuesKeyRun(previous, next *store.Request) bool {
	if previous.Cmd == rejectedCmd || next.Cmd == rejectedCmd {
		return false
	}
	return command.InOneKeyRun(s.commandAt(previous.Cmd).Traits.KeyRun, previous.Args, s.commandAt(next.Cmd).Traits.KeyRun, next.Args)
}

// findKeyRun returns the bounds of the items that must share a batch with w.items[w.next+n]. Like n, the bounds
// count from w.next, so start is negative if a part of the run has been executed.
//
// A run of more than command.MaxKeyRun commands is divided before each slow command. The run then blocks other
// clients for only one slow command at a time, and a count still shares its batch with the add that follows.
func (s *Session) findKeyRun(w *pipelineWork, n int) (start, end int) {
	continues := func(i int) bool {
		i += w.next
		return i > 0 && i < len(w.items) && s.continuesKeyRun(&w.items[i-1], &w.items[i])
	}
	start, end = n, n+1
	for end-start <= command.MaxKeyRun && continues(start) {
		start--
	}
	for end-start <= command.MaxKeyRun && continues(end) {
		end++
	}
	if end-start <= command.MaxKeyRun {
		return start, end
	}
	end = n + 1
	for end-n < command.MaxKeyRun && continues(end) && s.isBatchable(&w.items[w.next+end]) {
		end++
	}
	return n, end
}

// holdBackKeyRun is called for a command that an event loop must leave to a goroutine. If the command continues a
// key run, the next Flush runs nothing, so that the goroutine gets the whole run.
func (s *Session) holdBackKeyRun(cmd *command.Command, args [][]byte) {
	w := s.work
	if w != nil && s.continuesKeyRun(&w.items[len(w.items)-1], &store.Request{Args: args, Cmd: cmd.Index()}) {
		w.wouldBlock = true
	}
}
