package ask

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

// AnswerLostShard answers the part of a LIMITALL or ENFORCE whose shards are down, each limit by its failure mode. modes
// are those that the caller chose for its limits. denied says that another part has denied the request. failed says that
// a limit is in mode error and none denies.
//
// A LIMITALL that fails is charged to no local share, because CHECK goes on to decide its limits one by one.
func (a *Asker) AnswerLostShard(r *store.Request, modes []policy.FailMode, why string, denied bool) (reply []byte, failed bool) {
	f := newFallback(a, r, modes, check.NotApplied)
	defer f.free()
	f.denied, f.keepShares = denied, denied || (f.hasErrorMode() && f.command == check.CmdLimitAll)
	a.outages().recordFailure(why)
	reply, verdict := f.appendReply(nil)
	if verdict != check.Fail {
		a.outages().countFallback(f.answeringMode())
	}
	if verdict == check.Allow {
		f.countUnrecordedUsage(reply, false)
	}
	return reply, verdict == check.Fail
}

// StandIn is AnswerLostShard for a request that no other part has denied. The reply is nil if it has failed.
// The server does not call it; it remains because it was released.
func (a *Asker) StandIn(r *store.Request, modes []policy.FailMode, why string) []byte {
	reply, failed := a.AnswerLostShard(r, modes, why, false)
	if failed {
		return nil
	}
	return reply
}
