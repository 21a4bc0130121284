package router

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// A LIMITALL or ENFORCE that spans shards runs in two phases. First all shards check their limits without charging.
// Then they charge one at a time, starting with the shard whose limit has the fewest requests left. The request is
// allowed only if every shard has charged it, so no limit is exceeded. If a shard denies it in the second phase,
// the earlier charges are not rolled back. A refund could arrive after the units have refilled, and hand them out
// twice.

// crossShardCheck is the state of a LIMITALL or ENFORCE whose limits may be on several shards.
type crossShardCheck struct {
	*batchRunner
	request *store.Request
	command check.Command
	check   *check.Check
	resent  bool              // the request may have been applied before: see store.Batch.Resent
	modes   []policy.FailMode // the caller's failure mode for each limit; may be empty

	encoder check.Encoder
	slots   []uint16
	rows    []limitState

	decided bool   // at least one shard has replied
	charged bool   // a shard may have charged some of the all-or-nothing limits
	failure result // if non-zero, the whole request fails with this result
}

// limitState is the state of one limit.
type limitState struct {
	check.Row
	answered bool   // Row is set
	down     result // why the limit's shard did not decide
	charged  bool   // the limit's shard has charged the cost
}

func (s *crossShardCheck) isAllOrNothing(i int) bool {
	return s.check.Limits[i].Handling == check.Together
}

func (s *crossShardCheck) isDeniedByLimit(i int) bool {
	return s.isAllOrNothing(i) && s.rows[i].answered && s.rows[i].Allowed == 0
}

func (s *crossShardCheck) isDenied() bool {
	return slices.ContainsFunc(indexesUpTo(len(s.rows)), s.isDeniedByLimit)
}

func (s *crossShardCheck) hasFailed() bool {
	return s.failure.reply != nil || s.failure.outcome != store.Decided
}

// maxIndependent is the maximum number of cross-shard requests of one pipeline that run concurrently, each on its
// own goroutine.
const maxIndependent = 256

// countIndependentRequests returns how many leading LIMITALL, ENFORCE or SETTLE requests can run concurrently.
// Requests are independent if they share no hash slot. The unrelated flag means that the requests come from
// different callers, as in a sidecar's batch. ENFORCE requests are then always independent.
func (c *batchRunner) countIndependentRequests(requests []store.Request, unrelated bool) (n int) {
	var used slot.Set
	for ; n < min(len(requests), maxIndependent); n++ {
		name := c.Table.All[requests[n].Cmd].Name
		c.classifyRequest(&requests[n])
		if len(c.keys) == 0 || (name != "enforce" && name != "limitall" && name != "settle") {
			break
		}
		if (name != "enforce" || !unrelated) && slices.ContainsFunc(c.keys, used.Has) {
			break
		}
		for _, key := range c.keys {
			used.Add(key)
		}
	}
	return n
}

// runCrossShardConcurrently runs independent requests in parallel, so that they share round trips and commits.
func (c *batchRunner) runCrossShardConcurrently(requests []store.Request, modes [][]policy.FailMode, resent bool) []result {
	c.results = slices.Grow(c.results[:0], len(requests))[:len(requests)]
	var others sync.WaitGroup
	for i := 1; i < len(requests); i++ {
		others.Go(func() {
			own := c.newBatchRunner()
			c.results[i] = own.runCrossShard(&requests[i], modes[min(i, len(modes)):], resent)
			own.free()
		})
	}
	c.results[0] = c.runCrossShard(&requests[0], modes, resent)
	others.Wait()
	return c.results
}

// runCrossShard runs a LIMITALL, ENFORCE or SETTLE that may span shards. modes[0], if present, holds the failure
// modes for r.
func (c *batchRunner) runCrossShard(r *store.Request, modes [][]policy.FailMode, resent bool) result {
	cmd := c.Table.All[r.Cmd]
	if cmd.Name == "settle" {
		return c.runCrossShardSettle(r)
	}
	s := &crossShardCheck{batchRunner: c, request: r, command: check.CommandNamed(cmd.Name), resent: resent}
	s.check = check.Parse(s.command, r.Args)
	defer s.check.Free()
	if s.check.Err != nil {
		return s.syntaxError()
	}
	if len(modes) > 0 {
		s.modes = modes[0]
	}
	s.decideLimits()
	denied := s.isDenied()
	if s.charged && (denied || s.hasFailed()) {
		c.Counts.Kept.Add(1)
	}
	if !s.hasFailed() {
		return result{reply: s.encodeMergedReply(denied)}
	}
	if s.charged && s.failure.outcome == store.NotApplied {
		s.failure.outcome = store.Unknown // partly charged, so safe to retry only with request IDs
	}
	line, _ := resp.ErrorOf(s.failure.reply)
	wasRepeat := slices.ContainsFunc(s.rows, func(r limitState) bool { return r.Reason == check.ReasonRepeat })
	if s.charged && !wasRepeat && strings.HasPrefix(string(line), "OOM ") { // CHECK retries after OOM, and must know that its first attempt was partly charged
		return errorResult(string(line) + check.PartlyCharged)
	}
	return s.failure
}

// syntaxError returns the error that any shard would reply.
func (s *crossShardCheck) syntaxError() result {
	leases := false
	if at := s.check.Err.Limit; at >= 0 {
		p := s.Asker.State.Begin(0).Policy(check.PolicyName(s.check.Limits[at].Policy))
		leases = p != nil && p.Kind == limit.KindLeases
	}
	return errorResult(s.check.Err.Line(leases))
}

// decideLimits fills in s.rows with a result for each limit, or sets s.failure.
func (s *crossShardCheck) decideLimits() {
	var together, apart []int
	for i := range s.check.Limits {
		s.slots = append(s.slots, s.check.Limits[i].Slot())
		if s.isAllOrNothing(i) {
			together = append(together, i)
		} else {
			apart = append(apart, i)
		}
	}
	s.rows = make([]limitState, len(s.slots))
	if one, rest := s.partitionByFirstLimitShard(together); len(rest) == 0 {
		s.sendLimits(slices.Sorted(slices.Values(append(one, apart...))), false)
	} else {
		s.Counts.Spanning.Add(1)
		s.prepareAndCharge(together)
		if !s.hasFailed() {
			s.sendLimits(apart, false)
		}
	}
	s.applyLostShardFailureModes()
}

// partitionByFirstLimitShard splits limits into those on the same shard as limits[0], and the rest.
func (s *crossShardCheck) partitionByFirstLimitShard(limits []int) (same, rest []int) {
	m := s.Shards()
	for _, i := range limits {
		if m.Owner[s.slots[i]] == m.Owner[s.slots[limits[0]]] {
			same = append(same, i)
		} else {
			rest = append(rest, i)
		}
	}
	return same, rest
}

func (s *crossShardCheck) prepareAndCharge(together []int) {
	s.prepareLimits(together)
	left := slices.DeleteFunc(slices.Clone(together), func(i int) bool { return !s.rows[i].answered })
	slices.SortStableFunc(left, func(a, b int) int { return cmp.Compare(s.requestsLeft(a), s.requestsLeft(b)) })
	for len(left) > 0 {
		s.applyLostShardFailureModes()
		if s.hasFailed() || s.isDenied() {
			return
		}
		var next []int
		next, left = s.partitionByFirstLimitShard(left)
		slices.Sort(next)
		s.sendLimits(next, false)
	}
}

// prepareLimits runs the first phase, in which all shards check their limits without charging.
//
// If a limit of a LIMITALL looks invalid, its shard is asked first. An invalid command must have no effect, but the
// other shards would count their denials, including towards a ban. This node cannot reject the command itself,
// because its copy of the policies may be stale.
func (s *crossShardCheck) prepareLimits(limits []int) {
	if s.command == check.CmdLimitAll {
		if at := command.RejectedLimit(s.Table.All[s.request.Cmd], s.request.Args, s.Asker.State); at >= 0 {
			var first []int
			first, limits = s.partitionByFirstLimitShard(slices.Concat(limits[at:at+1], limits[:at], limits[at+1:]))
			slices.Sort(first)
			s.sendLimits(first, true)
			if s.hasFailed() {
				return
			}
		}
	}
	s.sendLimits(limits, true)
}

// requestsLeft returns how many more requests the i-th limit would allow at the same cost. It returns math.MaxInt64
// if the cost is 0 or the row's reason is not "ok".
func (s *crossShardCheck) requestsLeft(i int) int64 {
	cost := s.check.Limits[i].Cost
	if cost <= 0 || s.rows[i].Reason != check.ReasonOK {
		return math.MaxInt64
	}
	return s.rows[i].Remaining / cost
}

// encodeLimits returns the command with only these limits.
func (s *crossShardCheck) encodeLimits(limits []int) [][]byte {
	if s.command == check.CmdEnforce {
		return s.encoder.Enforce(s.check.Subset(limits))
	}
	return s.encoder.LimitAll(s.check.Subset(limits))
}

// sendLimits sends limits to their shards in parallel. If prepare is set, the shards check but do not charge.
func (s *crossShardCheck) sendLimits(limits []int, prepare bool) {
	s.scatterGather(s.request, s.slots, limits, sendOptions{prepare: prepare}, s.encodeLimits, func(limits []int, r result) {
		takes := !prepare && slices.ContainsFunc(limits, s.isAllOrNothing)
		switch {
		case r.outcome == store.Decided:
			s.decided = true
			s.readRows(limits, r)
			if takes && r.ok() && !slices.ContainsFunc(limits, s.isDeniedByLimit) {
				for _, i := range limits {
					s.charged, s.rows[i].charged = true, true
				}
			}
			return
		case prepare:
			r.outcome = store.NotApplied
		case r.outcome == store.Unknown:
			s.charged = s.charged || takes
		}
		for _, i := range limits {
			s.rows[i] = limitState{down: r}
		}
	})
}

// readRows stores the rows of a shard's reply in s.rows. An error reply fails the whole request.
func (s *crossShardCheck) readRows(limits []int, r result) {
	reader := resp.NewCursor(r.reply)
	rows, err := check.ReadRows(&reader, s.command, nil)
	if err != nil || len(rows) != len(limits) {
		s.failure = r
		if r.ok() {
			s.failure = errorResult(command.ErrInternal)
		}
		return
	}
	for k, i := range limits {
		s.rows[i] = limitState{Row: rows[k], answered: true}
	}
}

// encodeMergedReply returns the reply to the whole request.
func (s *crossShardCheck) encodeMergedReply(denied bool) []byte {
	w, rows := resp.Writer{Proto: s.request.Proto}, make([]check.Row, len(s.rows))
	for i := range rows {
		r := &rows[i]
		*r = s.rows[i].Row
		switch {
		case !denied || s.command == check.CmdEnforce:
		case r.HasLease:
			r.Lease = nil
		case s.rows[i].charged && s.check.Limits[i].ID != nil && r.Reason != check.ReasonOpen: // ReasonOpen means out of memory, so nothing was stored
			r.Reason = check.ReasonRepeat // denied overall, but this limit was charged: mark it as a repeat, so that the caller can cancel the charge
		}
	}
	if s.command == check.CmdEnforce {
		check.WriteEnforceReply(&w, rows)
	} else {
		check.WriteLimitAllReply(&w, rows)
	}
	return w.B
}
