package session

import (
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// errReceiptExpired closes a connection without running the rest of its pipeline. A client that is still waiting
// retries its checks, which is safe because they have request IDs. An error reply would not be safe: CLUSTERDOWN
// would trigger the failure mode although the cluster is healthy.
var errReceiptExpired = errors.New("the process was paused for longer than the TTL of a request ID, so a check could count twice")

// receiptMayHaveExpired reports whether a process pause could make a check with an ID count twice. While the check
// sat in the socket, the client may have retried it on another node, and the receipt that deduplicates the two may
// have expired since. now is from introspect.Ticks.
func (s *Session) receiptMayHaveExpired(requests []store.Request, now int64) bool {
	age := s.server.Pauses.Age(s.accepted, now)
	return age > 0 && slices.ContainsFunc(requests, func(r store.Request) bool {
		cmd := s.commandAt(r.Cmd)
		if cmd.Policies == nil {
			return false
		}
		// Assume at most the default TTL, because a SETTLE may have shortened the receipt's TTL to that.
		ttl := min(command.IdempotentFor(cmd, r.Args), time.Duration(engine.DefaultReceiptTTL))
		return ttl > 0 && age >= ttl
	})
}
