package ask

import (
	"cmp"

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
	if policies == nil || len(modes) == 0 && a.Table.All[r.Cmd].Name == "enforce" {
		return answering{mode: policy.FailError}
	}
	how := answering{mode: a.Mode, decision: true}
	for i, name := range policies(r.Args) {
		own := policy.FailDefault
		if i < len(modes) {
			own = modes[i]
		} else if inShadow(r.Args) {
			own = policy.FailOpen
		}
		if h := a.under(name, own); i == 0 || strictness[h.mode] > strictness[how.mode] {
			how = h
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
		if h := a.under(l.Policy, a.ownMode(l)); strictness[h.mode] > strictness[how.mode] || h.mode == how.mode && !how.decision {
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
	for i := 3; i < len(args) && command.EqualFold(args[0], "LIMIT"); i++ {
		if command.EqualFold(args[i], "ID") {
			i++
		} else if command.EqualFold(args[i], "SHADOW") {
			return true
		}
	}
	return false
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
	if p := tx.Policy(name); p != nil || a.File == nil {
		return p
	}
	return a.File(name)
}

// policyOrUnknown is policy, but returns share.Unknown for a name that only the other nodes may know.
func (a *Asker) policyOrUnknown(name []byte) *engine.Policy {
	p := a.policy(name)
	if p == nil && policy.CheckName(name) == nil {
		return &share.Unknown
	}
	return p
}

// answer appends what a mode answers to a decision, or the error if its arguments are wrong.
func (a *Asker) answer(r *store.Request, mode policy.FailMode, out []byte) []byte {
	d := recorder{outright{a, mode}, func(key []byte, waitMs int64) {
		if a.Refused != nil {
			a.Refused(r.DB, key, mode, waitMs)
		}
	}}
	if mode == policy.FailLocal {
		tx := a.share().Begin(a.Clock(), r.DB)
		defer tx.End()
		d.Decider = byShare{tx, a}
	}
	return a.Table.Answer(r, d, mode, out)
}

// byShare decides with this node's share of each limit.
type byShare struct {
	*share.Tx
	asker *Asker
}

func (b byShare) Policy(name []byte) *engine.Policy { return b.asker.policyOrUnknown(name) }

// outright allows everything in mode open and nothing in mode closed, whatever is left of the limit.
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
