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
)

// answering says how to answer a command that was not decided.
type answering struct {
	mode     policy.FailMode
	policy   string // the policy that has chosen the mode: its name, or the algorithm if it has none; empty: the server's mode
	decision bool   // false: failure modes do not apply to this command, so it gets an error
}

// how returns how to answer a request that was not decided: with the mode of its policy, or else that of the
// server. If there are several policies, their strictest mode counts. modes are those that the caller chose.
func (a *Asker) how(r *store.Request, modes []policy.FailMode) answering {
	policies := a.Table.All[r.Cmd].Policies
	// An ENFORCE without modes comes from a sidecar, which has the rules and applies their modes itself.
	if policies == nil || (len(modes) == 0 && a.Table.All[r.Cmd].Name == "enforce") {
		return answering{mode: policy.FailError}
	}
	how := answering{mode: a.Mode, decision: true}
	var exempt []bool // such a limit needs no mode, so it makes that of the others no stricter
	a.eachLimit(r, func(l Limit) {
		d, _ := a.standingOf(r.DB, &l)
		exempt = append(exempt, d.Reason == engine.ReasonExempt)
	})
	first, others := true, slices.Contains(exempt, false)
	for i, name := range policies(r.Args) {
		if others && i < len(exempt) && exempt[i] {
			continue
		}
		own := policy.FailDefault
		if i < len(modes) {
			own = modes[i]
		} else if inShadow(r.Args) {
			own = policy.FailOpen
		}
		if h := a.under(name, own); first || strictness[h.mode] > strictness[how.mode] {
			how, first = h, false
		}
	}
	return how
}

// strictness orders the modes: a stricter one lets less pass.
var strictness = [...]int{policy.FailError: 3, policy.FailClosed: 2, policy.FailLocal: 1, policy.FailOpen: 0}

// FailMode returns how a decision on these limits is answered if none can be made: by their strictest mode.
func (a *Asker) FailMode(limits []Limit) policy.FailMode { return a.strictest(limits).mode }

func (a *Asker) strictest(limits []Limit) answering {
	how := answering{mode: policy.FailOpen}
	for i := range limits {
		l := &limits[i]
		if h := a.under(l.Policy, a.ownMode(l)); strictness[h.mode] > strictness[how.mode] || (h.mode == how.mode && !how.decision) {
			how = h
		}
	}
	return how
}

// ownMode returns the failure mode that replaces that of a limit's policy, or FailDefault. A limit that refuses
// nothing by itself does not when it fails either, unless its policy has a FAIL and it is no shadow.
func (a *Asker) ownMode(l *Limit) policy.FailMode {
	switch l.Apart {
	case Together, Force:
		return l.Fail
	case Alone:
		if p := a.policy(l.Policy); p != nil && p.Fail != policy.FailDefault {
			return l.Fail
		}
	}
	return policy.FailOpen
}

// inShadow reports whether a request is a LIMIT with the option SHADOW.
func inShadow(args [][]byte) bool {
	return command.EqualFold(args[0], "LIMIT") && option(args, "SHADOW") > 0
}

// under returns how to answer a decision under a policy, which arg names as in LIMIT. own is the mode that
// the caller chose, or FailDefault.
func (a *Asker) under(arg []byte, own policy.FailMode) answering {
	how := answering{mode: cmp.Or(own, a.Mode), decision: true}
	if policy.IsInline(arg) {
		var p policy.Policy
		if policy.ParseInline(arg, &p) == nil {
			how.policy = p.Algorithm()
		}
		return how
	}
	p := a.policy(arg)
	if p == nil {
		if how.mode == policy.FailLocal {
			how.mode = policy.FailError // without a limit, there is no share of it
		}
		return how
	}
	how.policy = p.Name
	how.mode = cmp.Or(own, p.Fail, a.Mode)
	if p.Shadow && how.mode != policy.FailLocal {
		how.mode = policy.FailOpen // a policy in SHADOW refuses nobody
	}
	return how
}

// policy returns a policy as all nodes last agreed on it, or else from this node's file; nil if neither has
// it.
func (a *Asker) policy(name []byte) *engine.Policy {
	tx := a.State.Begin(0)
	defer tx.End()
	switch p := tx.Policy(name); {
	case p != nil:
		return p
	case policy.IsRule(name):
		tx.End()
		return a.rule(name)
	case tx.RetiredPolicy(name) != nil: // a rule of the revision before may name it
		return tx.RetiredPolicy(name)
	case a.File != nil:
		return a.File(name)
	}
	return nil
}

// rule stands for the record of a rule that the leader has not stored yet; nil if this node has no such rule.
func (a *Asker) rule(name []byte) *engine.Policy {
	if a.Rules == nil || !a.countsUnderRules() {
		return nil
	}
	p, ok := a.Rules.Limit(name, nil)
	if !ok {
		return nil
	}
	p.Name = string(name)
	return new(engine.NewPolicy(p))
}

// countsUnderRules is false while the counters of rules are under their former keys, as older nodes need them.
func (a *Asker) countsUnderRules() bool { return a.Older == nil || !a.Older() }

// now is the time of decisions, unix ns. A single node has no clock here, and takes that of its state.
func (a *Asker) now() int64 {
	switch {
	case a.Now != nil:
		return a.Now()
	case a.Clock != nil:
		return a.Clock()
	}
	return 0
}

// policyOrUnknown is policy, but returns share.Unknown for a name that only the other nodes may know.
func (a *Asker) policyOrUnknown(name []byte) *engine.Policy {
	p := a.policy(name)
	if p == nil && (policy.CheckName(name) == nil || (policy.IsRule(name) && a.countsUnderRules())) {
		return &share.Unknown
	}
	return p
}

// answer appends what a mode answers to a decision, or the error if its arguments are wrong. Mode error has an answer
// only if a block or a ban denies the request, because callers may fail open after an error.
func (a *Asker) answer(r *store.Request, mode policy.FailMode, out []byte) (_ []byte, ok bool) {
	if a.Table.All[r.Cmd].Policies == nil {
		return out, false
	}
	d := recorder{outright{a, mode}, func(key []byte, waitMs int64) {
		if a.Refused != nil {
			a.Refused(r.DB, key, mode, waitMs)
		}
	}}
	if mode == policy.FailLocal {
		tx := a.share().Begin(a.now(), r.DB)
		defer tx.End()
		d.Decider = byShare{tx, a}
	}
	u := &upholder{Decider: d, asker: a, db: r.DB}
	reply := a.Table.Answer(r, u, mode, out)
	if mode == policy.FailError && !u.denied {
		return out, false
	}
	return reply, true
}

// byShare decides with this node's share of each limit.
type byShare struct {
	*share.Tx
	asker *Asker
}

func (b byShare) Policy(name []byte) *engine.Policy { return b.asker.policyOrUnknown(name) }

// outright allows nothing in mode closed and otherwise everything, whatever is left of the limit.
type outright struct {
	asker *Asker
	mode  policy.FailMode
}

func (o outright) Policy(name []byte) *engine.Policy { return o.asker.policyOrUnknown(name) }

func (o outright) Throttle(_ []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error) {
	return o.mode.Result(l.Capacity, cost, m), nil
}

func (o outright) Leak(_ []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error) {
	return o.mode.Result(l.Capacity, cost, m), nil
}

func (o outright) Window(_ limit.Kind, _ []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error) {
	return o.mode.Result(l.Limit, cost, m), nil
}

func (o outright) Acquire(_ []byte, l limit.LeaseLimit, cost int64, m limit.Mode, _ []byte) (limit.Result, error) {
	return o.mode.Result(l.Limit, cost, m), nil
}

func (o outright) Limit(p *engine.Policy, _ []byte, cost int64, m limit.Mode, _ []byte) (engine.Decision, error) {
	if p.Shadow {
		o.mode = policy.FailOpen
	}
	return engine.Decision{Result: o.mode.Result(p.Limit.A, cost, m)}, nil
}

func (o outright) LimitAll(all []engine.Request) (refused int, err error) {
	refused = -1
	for i := range all {
		r := &all[i]
		r.Decision, _ = o.Limit(r.Policy, r.Key, r.Cost, limit.Consume, r.ID)
		if r.Allowed == 0 && refused < 0 {
			refused = i
		}
	}
	return refused, nil
}
