package ask

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// StandIn answers the part of a request whose shard has not applied it, by the strictest failure mode of that part.
// modes are those that the caller chose for its policies. The reply is nil if the mode is error, unless a block or a
// ban denies that part.
func (a *Asker) StandIn(r *store.Request, modes []policy.FailMode, why string) []byte {
	how := a.how(r, modes)
	a.begin(why)
	reply, ok := a.answer(r, how.mode, nil)
	if ok {
		a.count(how)
	}
	return reply
}
