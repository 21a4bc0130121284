package dispatch

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/command/billing"
)

// fallback decides one request that the store did not decide, following the rule in check/failure.go. RESP, HTTP,
// Envoy, the router and the sidecar all use it. The command runs as usual with the fallback as its command.Decider,
// so the command still validates its own arguments and writes its own reply.
type fallback struct {
	asker    *Asker
	policies policyLookup
	request  *store.Request
	command  check.Command
	failure  check.Failure
	check    *check.Check // has no Limits for commands that take no policy, such as THROTTLE

	modes           []policy.FailMode // the failure mode of each limit
	strictest       appliedMode       // the strictest mode among the limits, ignoring exempt limits unless all are exempt
	strictestAnswer appliedMode       // like strictest, but ignoring FailError; zero if no limit has another mode

	keepShares bool      // do not charge local shares, because the request is already denied or will be decided again
	denied     bool      // a limit has denied the request
	usedShare  bool      // a limit of a policy may have been charged to a local share
	share      *share.Tx // nil until a limit with FailLocal needs it
}

// strictness ranks the failure modes for the stats. A higher value lets fewer requests pass.
var strictness = [...]int{policy.FailError: 4, policy.FailClosed: 3, policy.FailLocal: 2, policy.FailOpen: 1}

func stricterMode(a, b appliedMode) appliedMode {
	if strictness[b.mode] > strictness[a.mode] {
		return b
	}
	return a
}

// newFallback resolves the failure modes of a request. chosen holds the caller's mode for each limit, and may be
// shorter than the list of limits. Call free when done.
func newFallback(a *Asker, r *store.Request, chosen []policy.FailMode, failure check.Failure) *fallback {
	f := &fallback{asker: a, policies: a.policies(), request: r, command: checkCommandOf(a.Table, r), failure: failure}
	f.check = check.Parse(f.command, r.Args)
	server := cmp.Or(f.check.DefaultFail, a.Mode, policy.FailError)
	switch {
	case a.Table.All[r.Cmd].Policies == nil:
		f.strictest = appliedMode{mode: policy.FailError}
	case len(f.check.Limits) == 0:
		f.strictest = appliedMode{mode: failure.Mode(server, false), isCheck: true}
	default:
		f.resolveFailureModes(chosen, server, failure)
	}
	return f
}

func (f *fallback) resolveFailureModes(chosen []policy.FailMode, server policy.FailMode, failure check.Failure) {
	var ofExempt appliedMode
	now := f.asker.decisionTime()
	for i := range f.check.Limits {
		l := &f.check.Limits[i]
		own := l.Fail
		if i < len(chosen) {
			own = chosen[i]
		} else if f.check.Shadow {
			own = policy.FailOpen
		}
		applied := f.policies.resolveFailureMode(l.Policy, own, server, failure)
		f.modes = append(f.modes, applied.mode)
		if f.policies.isExempt(now, f.request.DB, f.check, l) {
			ofExempt = stricterMode(ofExempt, applied)
			continue
		}
		f.strictest = stricterMode(f.strictest, applied)
		if applied.mode != policy.FailError {
			f.strictestAnswer = stricterMode(f.strictestAnswer, applied)
		}
	}
	// With FailError, a request fails even if it is exempt from all its limits, because its usage would be missing
	// from the usage history.
	f.strictest = cmp.Or(f.strictest, ofExempt)
}

func (f *fallback) free() { f.check.Free() }

// isFailErrorMode reports whether the strictest mode is FailError, so that the request gets an error unless a limit
// denies it.
func (f *fallback) isFailErrorMode() bool { return f.strictest.mode == policy.FailError }

// disableFailureModes sets every limit to FailError, so that the request gets an error unless a block or a ban denies
// it.
func (f *fallback) disableFailureModes() {
	f.modes, f.strictest.mode, f.strictestAnswer = nil, policy.FailError, appliedMode{}
}

// decidingFailureMode returns the failure mode that decided the request. It is valid after appendReply has returned a
// verdict other than Fail.
func (f *fallback) decidingFailureMode() appliedMode { return cmp.Or(f.strictestAnswer, f.strictest) }

// appendReply decides the request and appends its reply, which is an error if the arguments are invalid. If the
// verdict is Fail, the client must get the store's error instead of this reply.
func (f *fallback) appendReply(out []byte) ([]byte, check.Verdict) {
	if f.isFailErrorMode() && f.command == check.NoCommand { // no block or ban can apply: the command takes no policy (like THROTTLE), or is not a check
		return out, check.Fail
	}
	defer f.unlockLocalShare()
	out = f.asker.Table.Answer(f.request, f, f.strictest.mode, out)
	return out, check.VerdictOf(f.denied, check.ReasonOfMode(f.strictest.mode))
}

// countUnrecordedUsage counts the usage that a reply from appendReply allowed without the store recording it.
// `stint usage` reports these counts. Call it only for replies that are sent to the client.
func (f *fallback) countUnrecordedUsage(reply []byte, offered bool) {
	answer := billing.FallbackReply{Command: f.command, Request: f.request, Reply: reply, Offered: offered, KnowsGrants: f.asker.Told == nil}
	answer.Count(f.asker.State, f.asker.decisionTime())
}

// The methods below are called by the running command.

func (f *fallback) Policy(name []byte) *engine.Policy { return f.policies.findPolicyOrUnknown(name) }

// Rules returns this node's rules, so that commands look up a rule's limit in the same way as on the leader.
func (f *fallback) Rules() command.Rules { return f.asker.Rules }

// FailureModes returns the failure mode of each limit. Commands set that mode on the policy that they pass to Limit
// and LimitAll.
func (f *fallback) FailureModes() []policy.FailMode { return f.modes }

func (f *fallback) Throttle(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error) {
	return f.decideInline(key, l.Capacity, cost, m, func() (limit.Result, error) { return f.lockLocalShare().Throttle(key, l, cost, m) })
}

func (f *fallback) Leak(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error) {
	return f.decideInline(key, l.Capacity, cost, m, func() (limit.Result, error) { return f.lockLocalShare().Leak(key, l, cost, m) })
}

func (f *fallback) Window(kind limit.Kind, key []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error) {
	return f.decideInline(key, l.Limit, cost, m, func() (limit.Result, error) { return f.lockLocalShare().Window(kind, key, l, cost, m) })
}

func (f *fallback) Acquire(key []byte, l limit.LeaseLimit, cost int64, m limit.Mode, id []byte) (limit.Result, error) {
	return f.decideInline(key, l.Limit, cost, m, func() (limit.Result, error) { return f.lockLocalShare().Acquire(key, l, cost, m, id) })
}

func (f *fallback) Limit(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (engine.Decision, error) {
	if d, ok := f.decideByOverride(p, key, cost, m); ok {
		return d, nil
	}
	return f.decideByFailureMode(p, key, cost, m, id)
}

// LimitAll decides all limits of a request. Limits in mode FailLocal are decided last and atomically, so that a
// denied request is not charged to this node's share of any limit.
func (f *fallback) LimitAll(all []engine.Request) (denied int, err error) {
	var local []int
	charge := !f.keepShares
	for i := range all {
		r := &all[i]
		var overridden bool
		r.Decision, overridden = f.decideByOverride(r.Policy, r.Key, r.Cost, limit.Consume)
		switch {
		case overridden:
		case f.failureModeOf(r.Policy) == policy.FailLocal:
			local = append(local, i)
		default:
			r.Decision, _ = f.decideByFailureMode(r.Policy, r.Key, r.Cost, limit.Consume, r.ID) // only FailLocal can return an error
		}
		charge = charge && !r.Refused()
	}
	if charge {
		denied, err = f.chargeLocalShares(all, local)
	} else {
		denied, err = f.peekLocalShares(all, local)
	}
	if err != nil {
		return denied, err
	}
	return slices.IndexFunc(all, func(r engine.Request) bool { return r.Refused() }), nil
}

// chargeLocalShares charges the requests at the given indexes to this node's share of each limit, all or none. On
// error, it returns the index of the request that failed.
func (f *fallback) chargeLocalShares(all []engine.Request, indexes []int) (at int, err error) {
	if len(indexes) == 0 {
		return -1, nil
	}
	f.usedShare = true
	local := make([]engine.Request, len(indexes))
	for n, i := range indexes {
		local[n] = all[i]
		local[n].TTL = f.shareReceiptTTL()
	}
	if at, err = f.lockLocalShare().LimitAll(local); err != nil {
		return indexes[at], err
	}
	for n, i := range indexes {
		all[i].Decision = local[n].Decision
		f.recordDenial(local[n].Key, &local[n].Result, policy.FailLocal, limit.Consume)
	}
	return -1, nil
}

// peekLocalShares is like chargeLocalShares, but charges nothing.
func (f *fallback) peekLocalShares(all []engine.Request, indexes []int) (at int, err error) {
	for _, i := range indexes {
		r := &all[i]
		peek := engine.Request{Policy: r.Policy, Key: r.Key, Cost: min(r.Cost, limit.MaxUnits), ID: r.ID, TTL: f.shareReceiptTTL()}
		err = f.lockLocalShare().Decide(&peek, limit.Peek)
		if err != nil && !f.denied {
			return i, err
		} else if err != nil { // the request is already denied, and a denial takes precedence over an error
			peek.Decision = engine.Decision{Result: policy.FailOpen.Result(limit.UnitsOf(r.Policy.Limit), r.Cost, limit.Peek)}
		}
		r.Decision = peek.Decision
		f.recordDenial(r.Key, &r.Result, policy.FailLocal, limit.Peek)
	}
	return -1, nil
}

// shareReceiptTTL returns how long the local share remembers the request's IDs, in nanoseconds. Clients retry a
// check when another of its limits fails. If the IDs were not remembered, the retries of one request would use up
// the share.
func (f *fallback) shareReceiptTTL() int64 {
	if f.command != check.CmdLimitAll {
		return 0
	}
	return f.check.TTL.Nanos
}

// failureModeOf returns p's failure mode. If p has none, as for LEAK with MAXWAIT, it returns the request's
// strictest mode.
func (f *fallback) failureModeOf(p *engine.Policy) policy.FailMode {
	return cmp.Or(p.Fail, f.strictest.mode)
}

// decideByOverride decides for a key that is blocked, banned or exempt. It returns false for any other key.
func (f *fallback) decideByOverride(p *engine.Policy, key []byte, cost int64, m limit.Mode) (engine.Decision, bool) {
	now := f.asker.decisionTime()
	d, ok := f.policies.decideByOverride(now, f.request.DB, p, key, cost, m)
	if !d.Reason.Refuses() {
		return d, ok
	}
	f.denied = true
	if m != limit.Peek && f.asker.Refused != nil {
		tx := f.asker.State.Begin(now)
		defer tx.End()
		tx.Select(f.request.DB)
		tx.AddRefusal(key, d.Reason, d.WaitMs)
	}
	return d, true
}

// decideByFailureMode decides one limit by its failure mode. FailError yields an allowed result here, and
// appendReply then returns the verdict Fail unless another limit denies.
func (f *fallback) decideByFailureMode(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (d engine.Decision, err error) {
	mode := f.failureModeOf(p)
	switch {
	case mode == policy.FailLocal:
		f.usedShare = f.usedShare || m != limit.Peek
		if d, err = f.lockLocalShare().Limit(p, key, cost, m, id); err != nil {
			return d, err
		}
	case p.Shadow:
		d.Result = policy.FailOpen.Result(limit.UnitsOf(p.Limit), cost, m)
	default:
		d.Result = mode.Result(limit.UnitsOf(p.Limit), cost, m)
	}
	f.recordDenial(key, &d.Result, mode, m)
	return d, nil
}

// decideInline decides a command that takes its limit as arguments instead of a policy, such as THROTTLE. Overrides
// do not apply to such commands.
func (f *fallback) decideInline(key []byte, capacity, cost int64, m limit.Mode, byShare func() (limit.Result, error)) (r limit.Result, err error) {
	mode := f.strictest.mode
	if mode != policy.FailLocal {
		r = mode.Result(capacity, cost, m)
	} else if r, err = byShare(); err != nil {
		return r, err
	}
	f.recordDenial(key, &r, mode, m)
	return r, nil
}

// recordDenial marks the request as denied if r is a denial. It also reports the denial to Asker.Refused, so that
// the REFUSALS command lists denials during outages. Peeks and check.NoRoom failures are not reported.
func (f *fallback) recordDenial(key []byte, r *limit.Result, mode policy.FailMode, m limit.Mode) {
	if !r.Refused() {
		return
	}
	f.denied = true
	if m != limit.Peek && f.asker.Refused != nil && f.failure != check.NoRoom { // countNonOutageFallbacks records the denials for NoRoom
		f.asker.Refused(f.request.DB, key, mode, r.WaitMs)
	}
}

func (f *fallback) lockLocalShare() *share.Tx {
	if f.share == nil {
		f.share = f.asker.outages().localShare().Begin(f.asker.decisionTime(), f.request.DB)
	}
	return f.share
}

func (f *fallback) unlockLocalShare() {
	if f.share != nil {
		f.share.End()
		f.share = nil
	}
}
