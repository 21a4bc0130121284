package dispatch

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

// AnswerLostShard applies failure modes to the limits of a LIMITALL or ENFORCE whose shards are down. modes holds
// the caller's failure mode for each limit. denied means that another shard has already denied the request. failed
// is true if a limit has FailError and no limit denies.
//
// A LIMITALL that fails is not charged to local shares, because CHECK goes on to decide its limits one by one.
func (a *Asker) AnswerLostShard(r *store.Request, modes []policy.FailMode, why string, denied bool) (reply []byte, failed bool) {
	f := newFallback(a, r, modes, check.NotApplied)
	defer f.free()
	f.denied, f.keepShares = denied, denied || (f.isFailErrorMode() && f.command == check.CmdLimitAll)
	a.outages().recordFailure(why)
	reply, verdict := f.appendReply(nil)
	if verdict != check.Fail {
		a.outages().countFallback(f.decidingFailureMode())
	}
	if verdict == check.Allow {
		f.countUnrecordedUsage(reply, false)
	}
	return reply, verdict == check.Fail
}
