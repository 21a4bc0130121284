package ask

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/limitview"
	"github.com/stint-dev/stint/server/internal/unbilled"
)

// fallback decides one request that the store has not decided, by the rule in check/failure.go. It does that for RESP,
// HTTP, Envoy, the router and the sidecar alike: the command runs as usual with the fallback as its command.Decider, so
// it checks its words and writes its reply itself.
type fallback struct {
	asker    *Asker
	policies policyLookup
	request  *store.Request
	command  check.Command
	failure  check.Failure
	check    *check.Check // without limits for THROTTLE and its kin

	modes           []policy.FailMode // of each limit
	strictest       appliedMode       // of the limits that need a mode
	strictestAnswer appliedMode       // the same without mode error; zero if there is no other

	keepShares bool      // the request is not charged to local shares, because it does not run or is asked again
	denied     bool      // a limit has denied it
	share      *share.Tx // nil until a limit in mode local needs it
}

// strictness orders the modes for the counters: a stricter one lets less pass.
var strictness = [...]int{policy.FailError: 4, policy.FailClosed: 3, policy.FailLocal: 2, policy.FailOpen: 1}

func stricterMode(a, b appliedMode) appliedMode {
	if strictness[b.mode] > strictness[a.mode] {
		return b
	}
	return a
}

// newFallback finds the failure modes of a request. chosen has those that the caller chose for its limits, and may be
// shorter. Call free afterwards.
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
		if f.policies.isExempt(now, f.request.DB, l) {
			ofExempt = stricterMode(ofExempt, applied)
			continue
		}
		f.strictest = stricterMode(f.strictest, applied)
		if applied.mode != policy.FailError {
			f.strictestAnswer = stricterMode(f.strictestAnswer, applied)
		}
	}
	// A request that is exempt from all its limits still fails in mode error: its usage would be missing from the history.
	f.strictest = cmp.Or(f.strictest, ofExempt)
}

func (f *fallback) free() { f.check.Free() }

// hasErrorMode reports whether the request gets an error unless a limit denies it.
func (f *fallback) hasErrorMode() bool { return f.strictest.mode == policy.FailError }

// useOnlyOverrides puts every limit in mode error, so that only a block or a ban answers.
func (f *fallback) useOnlyOverrides() {
	f.modes, f.strictest.mode, f.strictestAnswer = nil, policy.FailError, appliedMode{}
}

// answeringMode returns the mode that has answered, after appendReply has not failed.
func (f *fallback) answeringMode() appliedMode { return cmp.Or(f.strictestAnswer, f.strictest) }

// appendReply decides the request and appends its reply, which is an error if its words are invalid. After the verdict
// Fail the caller must get the store's error instead.
func (f *fallback) appendReply(out []byte) ([]byte, check.Verdict) {
	if f.hasErrorMode() && f.command == check.NoCommand { // it has no overrides, or is no check at all
		return out, check.Fail
	}
	defer f.unlockLocalShare()
	out = f.asker.Table.Answer(f.request, f, f.strictest.mode, out)
	return out, check.VerdictOf(f.denied, check.ReasonOfMode(f.strictest.mode))
}

// countUnrecordedUsage counts a reply of appendReply that the caller gets, for the report of stint usage.
func (f *fallback) countUnrecordedUsage(reply []byte, offered bool) {
	answer := unbilled.Answer{Command: f.command, Request: f.request, Reply: reply, Offered: offered, KnowsGrants: f.asker.Told == nil}
	answer.Count(f.asker.State, f.asker.decisionTime())
}

// The methods from here on are those that commands call.

func (f *fallback) Policy(name []byte) *engine.Policy { return f.policies.findPolicyOrUnknown(name) }

// Rules lets commands find the limit of a rule as the leader does.
func (f *fallback) Rules() command.Rules { return f.asker.Rules }

// FailureModes makes commands put the mode of each limit into its policy.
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

// LimitAll decides the limits in mode local last and together, so that no share is charged for a denied request.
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
			r.Decision, _ = f.decideByFailureMode(r.Policy, r.Key, r.Cost, limit.Consume, r.ID) // only a share can fail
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

// chargeLocalShares charges the requests at these indexes to the local share, all or none. After an error, at has caused it.
func (f *fallback) chargeLocalShares(all []engine.Request, indexes []int) (at int, err error) {
	if len(indexes) == 0 {
		return -1, nil
	}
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

// peekLocalShares is chargeLocalShares without charging.
func (f *fallback) peekLocalShares(all []engine.Request, indexes []int) (at int, err error) {
	for _, i := range indexes {
		r := &all[i]
		peek := engine.Request{Policy: r.Policy, Key: r.Key, Cost: min(r.Cost, limit.MaxUnits), ID: r.ID, TTL: f.shareReceiptTTL()}
		err = f.lockLocalShare().Decide(&peek, limit.Peek)
		if err != nil && !f.denied {
			return i, err
		} else if err != nil { // a denial outranks this error too
			peek.Decision = engine.Decision{Result: policy.FailOpen.Result(limitview.Units(r.Policy.Limit), r.Cost, limit.Peek)}
		}
		r.Decision = peek.Decision
		f.recordDenial(r.Key, &r.Result, policy.FailLocal, limit.Peek)
	}
	return -1, nil
}

// shareReceiptTTL returns for how long the local share remembers the request's IDs, ns. A client resends a check that
// another limit has failed, and would otherwise use up the share with one request.
func (f *fallback) shareReceiptTTL() int64 {
	if f.command != check.CmdLimitAll {
		return 0
	}
	return f.check.TTL.Nanos
}

// failureModeOf returns the failure mode of a limit. The policy of LEAK with MAXWAIT has none.
func (f *fallback) failureModeOf(p *engine.Policy) policy.FailMode {
	return cmp.Or(p.Fail, f.strictest.mode)
}

// decideByOverride answers a key that is blocked, banned or exempt.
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

// decideByFailureMode answers a limit by its failure mode. Mode error allows here, and appendReply turns that into Fail.
func (f *fallback) decideByFailureMode(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (d engine.Decision, err error) {
	mode := f.failureModeOf(p)
	switch {
	case mode == policy.FailLocal:
		if d, err = f.lockLocalShare().Limit(p, key, cost, m, id); err != nil {
			return d, err
		}
	case p.Shadow:
		d.Result = policy.FailOpen.Result(limitview.Units(p.Limit), cost, m)
	default:
		d.Result = mode.Result(limitview.Units(p.Limit), cost, m)
	}
	f.recordDenial(key, &d.Result, mode, m)
	return d, nil
}

// decideInline answers a command that spells out its limit, and so has no overrides.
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

// recordDenial notes whether a failure mode has denied, and reports that so that REFUSALS covers outages too.
func (f *fallback) recordDenial(key []byte, r *limit.Result, mode policy.FailMode, m limit.Mode) {
	if !r.Refused() {
		return
	}
	f.denied = true
	if m != limit.Peek && f.asker.Refused != nil && f.failure != check.NoRoom { // see countNonOutageFallbacks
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
