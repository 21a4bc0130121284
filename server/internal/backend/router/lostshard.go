package router

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// applyLostShardFailureModes applies failure modes to the limits whose shards are down, so that the other limits
// are still enforced.
func (s *crossShardCheck) applyLostShardFailureModes() {
	var lost []int
	var worst result
	for i := range s.rows {
		if down := s.rows[i].down; down.outcome != store.Decided {
			lost = append(lost, i)
			if down.outcome > worst.outcome {
				worst = down
			}
		}
	}
	if len(lost) == 0 {
		return
	}
	if s.shouldFailWholeRequest(worst) && worst.outcome > s.failure.outcome {
		s.failure = worst
	}
	if s.hasFailed() {
		return
	}
	part := *s.request
	part.Args, part.Parsed = s.encodeLimits(lost), nil
	reply, failed := s.Asker.AnswerLostShard(&part, s.callerFailureModes(lost), worst.reason.String(), s.isDenied())
	if failed && s.command == check.CmdLimitAll {
		s.failure = worst
		return
	}
	s.readRows(lost, result{reply: reply})
	for _, i := range lost {
		if r := &s.rows[i]; r.Reason == check.ReasonError { // ENFORCE rows carry the cause when the failure mode is "error"
			r.Error = command.ErrDown(worst.reason.String())
		}
	}
}

// shouldFailWholeRequest reports whether the whole request fails with the worst shard's outcome, as it would
// without sharding. dispatch.Asker then applies the failure modes, and marks the reply as a fallback for clients that
// can try another node.
func (s *crossShardCheck) shouldFailWholeRequest(worst result) bool {
	limitAll := s.command == check.CmdLimitAll
	switch {
	case s.resent, limitAll && worst.outcome == store.Unknown:
		return true
	case s.decided:
		return false
	}
	// No shard has replied, so fail the whole request, with one exception: a LIMITALL with the failure mode "error"
	// while only some shards are down. There, the Asker assumes that the router has applied the failure modes,
	// because it cannot tell whether any shard has replied.
	return !limitAll || worst.reason.Cause != store.CauseSomeKeys || !s.hasFailureModeError()
}

func (s *crossShardCheck) hasFailureModeError() bool {
	limits := make([]dispatch.Limit, len(s.check.Limits))
	for i := range limits {
		limits[i].Policy = s.check.Limits[i].Policy
		if i < len(s.modes) {
			limits[i].Fail = s.modes[i]
		}
	}
	return s.Asker.FailMode(limits) == policy.FailError
}

// callerFailureModes returns the failure modes that the caller chose for the given limits, or nil. A sidecar passes
// its modes in the args of ENFORCE instead.
func (s *crossShardCheck) callerFailureModes(limits []int) (modes []policy.FailMode) {
	if len(s.modes) <= slices.Max(limits) {
		return nil
	}
	for _, i := range limits {
		modes = append(modes, s.modes[i])
	}
	return modes
}
