package session

import (
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
)

// errReceiptExpired ends a connection without running the rest of its pipeline. A client that still waits sends its checks
// again, which their IDs allow. No reply would be safe: CLUSTERDOWN lets a failure mode answer for a healthy cluster.
var errReceiptExpired = errors.New("the process was paused for longer than a check's receipt lives")

// receiptMayHaveExpired reports whether a check with an ID may have waited in the socket while its client had it
// decided by another node, and until that receipt expired. It would then count twice. now is in Ticks.
func (s *Session) receiptMayHaveExpired(requests []store.Request, now int64) bool {
	age := s.server.Pauses.Age(s.accepted, now)
	return age > 0 && slices.ContainsFunc(requests, func(r store.Request) bool {
		cmd := s.commandAt(r.Cmd)
		if cmd.Policies == nil {
			return false
		}
		// SETTLE shortens a receipt's life to the default.
		ttl := min(command.IdempotentFor(cmd, r.Args), time.Duration(engine.DefaultReceiptTTL))
		return ttl > 0 && age >= ttl
	})
}
