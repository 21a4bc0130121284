package session

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/traits"
)

// Other clients run between two batches, so a batch must not end inside a key run (see traits.MaxKeyRun).

// continuesKeyRun reports whether next belongs to the key run of the item before it.
func (s *Session) continuesKeyRun(previous, next *store.Request) bool {
	if previous.Cmd == rejectedCmd || next.Cmd == rejectedCmd {
		return false
	}
	return traits.InOneKeyRun(s.commandAt(previous.Cmd).Traits.KeyRun, previous.Args, s.commandAt(next.Cmd).Traits.KeyRun, next.Args)
}

// findKeyRunStart returns the index at which the key run of items[n] starts. A long run counts as several runs of
// traits.MaxKeyRun commands.
func (s *Session) findKeyRunStart(items []store.Request, n int) int {
	start := n
	for start > 0 && s.continuesKeyRun(&items[start-1], &items[start]) {
		start--
	}
	return n - (n-start)%traits.MaxKeyRun
}

// countKeyRun returns the length of the key run that starts at items[0], from 1 to traits.MaxKeyRun.
func (s *Session) countKeyRun(items []store.Request) int {
	n := 1
	for n < min(len(items), traits.MaxKeyRun) && s.continuesKeyRun(&items[n-1], &items[n]) {
		n++
	}
	return n
}

// holdBackKeyRun is called for a command that an event loop must leave to a goroutine. If the command continues a
// key run, the next Flush runs nothing, so that the goroutine gets the whole run.
func (s *Session) holdBackKeyRun(cmd *command.Command, args [][]byte) {
	w := s.work
	if w != nil && s.continuesKeyRun(&w.items[len(w.items)-1], &store.Request{Args: args, Cmd: cmd.Index()}) {
		w.wouldBlock = true
	}
}
