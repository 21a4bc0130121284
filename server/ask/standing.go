package ask

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/server/command"
)

// A block, a ban or an exemption needs no counter, so the node can decide it alone. It comes before every failure mode.

// standing returns the decision on a key that is blocked, banned or exempt, as far as this node knows. It changes
// nothing, because the state is the cluster's.
func (a *Asker) standing(db uint8, p *engine.Policy, key []byte, cost int64, m limit.Mode) (d engine.Decision, ok bool) {
	tx := a.State.Begin(a.now())
	defer tx.End()
	tx.Select(db)
	switch o, under := tx.Applying(p, key); {
	case under != nil && o.Rule == policy.Open:
		return engine.Decision{Result: exempt(p, cost, m), Reason: engine.ReasonExempt}, true
	case m == limit.Force || p.Shadow:
	case under != nil && o.Rule == policy.Block:
		d, ok = share.Denial(engine.ReasonBlocked, p.Admits(), tx.Now(), o.Until), true
	case a.Told != nil:
		d, ok = a.Told.Find(tx.Now(), share.Caller{DB: db, Key: key, From: p.From})
	case p.Bans(m):
		if i, _ := tx.Inspect(tx.CounterFor(p, key)); i.BanMs > 0 {
			d, ok = engine.Decision{Result: limit.Result{Limit: p.Admits(), WaitMs: i.BanMs, ResetMs: i.ResetMs}, Reason: engine.ReasonBanned}, true
		}
	}
	if ok {
		p.Finish(&d, cost, m)
	}
	return d, ok
}

func exempt(p *engine.Policy, cost int64, m limit.Mode) limit.Result {
	r := limit.Result{Allowed: 1, Limit: p.Admits(), Remaining: p.Admits()}
	if m == limit.AtMost {
		r.Allowed = cost
	}
	return r
}

// standingOf is standing for a limit as a caller names it.
func (a *Asker) standingOf(db uint8, l *Limit) (engine.Decision, bool) {
	if l.Apart == Refund || l.Apart == Shadow || l.Apart == ShadowForce {
		return engine.Decision{}, false
	}
	name, key := l.Policy, engine.NamedKey(nil, l.Policy, l.Key)
	if l.ofRule() {
		name, _, _ = bytes.Cut(l.Counter, []byte(":"))
		key = l.Counter
	}
	p := a.policyOrUnknown(name)
	if p == nil { // an inline limit, which has no overrides or bans
		return engine.Decision{}, false
	}
	own := *p
	own.From = l.From
	return a.standing(db, &own, key, l.Cost, limit.Consume)
}

// ofRule reports whether the limit is the inline limit of a rule, which counts under Counter.
func (l *Limit) ofRule() bool { return policy.IsInline(l.Policy) && policy.IsRule(l.Counter) }

// denied reports whether a block or a ban denies a request with these limits.
func (a *Asker) denied(limits []Limit) bool {
	for i := range limits {
		if d, _ := a.standingOf(limits[i].db, &limits[i]); d.Reason.Refuses() && !limits[i].Apart.watches() {
			return true
		}
	}
	return false
}

// upholder answers blocked, banned and exempt keys, and leaves the others to a failure mode.
type upholder struct {
	command.Decider
	asker  *Asker
	db     uint8
	denied bool // it has denied a key
}

// Rules lets commands find the limit of a rule as the leader does.
func (u *upholder) Rules() command.Rules { return u.asker.Rules }

func (u *upholder) standing(p *engine.Policy, key []byte, cost int64, m limit.Mode) (engine.Decision, bool) {
	d, ok := u.asker.standing(u.db, p, key, cost, m)
	if !d.Reason.Refuses() {
		return d, ok
	}
	u.denied = true
	if m != limit.Peek && u.asker.Refused != nil {
		tx := u.asker.State.Begin(u.asker.now())
		defer tx.End()
		tx.Select(u.db)
		tx.AddRefusal(key, d.Reason, d.WaitMs)
	}
	return d, true
}

func (u *upholder) Limit(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (engine.Decision, error) {
	if d, ok := u.standing(p, key, cost, m); ok {
		return d, nil
	}
	return u.Decider.Limit(p, key, cost, m, id)
}

func (u *upholder) LimitAll(all []engine.Request) (refused int, err error) {
	var rest []engine.Request
	var at []int // in all, of each of rest
	denied := false
	for i := range all {
		r := &all[i]
		var ok bool
		r.Decision, ok = u.standing(r.Policy, r.Key, r.Cost, limit.Consume)
		if !ok {
			rest, at = append(rest, *r), append(at, i)
		}
		denied = denied || r.Reason.Refuses()
	}
	if denied { // nothing is charged
		for i := range rest {
			r := &rest[i]
			r.Decision, err = u.Decider.Limit(r.Policy, r.Key, min(r.Cost, limit.MaxUnits), limit.Peek, r.ID)
			if err != nil {
				return at[i], err
			}
		}
	} else if len(rest) > 0 {
		if refused, err = u.Decider.LimitAll(rest); err != nil {
			return at[refused], err
		}
	}
	for j, i := range at {
		all[i] = rest[j]
	}
	return slices.IndexFunc(all, func(r engine.Request) bool { return r.Refused() }), nil
}
