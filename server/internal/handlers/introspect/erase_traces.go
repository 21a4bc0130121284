package introspect

import (
	"bytes"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// runEraseTraces asks every node of every shard, because any of them may once have decided or forwarded the key's
// requests. The reply names the nodes that may still have traces.
func (s *Server) runEraseTraces(c *command.ConnCtx) {
	key := c.Args[2]
	if len(key) == 0 || len(key) > engine.MaxKey {
		c.W.Error(command.ErrInvalid("key", key, "1 to 4096 bytes"))
		return
	}
	_, missing := s.queryAllNodes(store.Query{EraseTraces: key})
	c.W.Value(missing)
}

// maxTraceMatch is how many bytes of a key EraseLocalTraces compares, because the logs truncate long arguments.
const maxTraceMatch = 64

// EraseLocalTraces drops the entries of this node's SLOWLOG and ACL LOG that mention a stored key. Most commands have
// the policy in an argument of its own, so only the rest of the key is compared.
func (s *Server) EraseLocalTraces(key []byte) {
	if _, rest, _ := bytes.Cut(key, []byte(":")); len(rest) > 0 {
		key = rest
	}
	text := string(key[:min(len(key), maxTraceMatch)])
	s.Slowlog.dropMentions(text)
	s.Users.Log.DropMentions(text)
	s.Erasures.Add(1)
}
