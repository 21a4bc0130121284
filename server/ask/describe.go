package ask

import (
	"time"

	"github.com/tidwall/redcon"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// read reads the five integers of a decision and its reason.
func (a *Asker) read(l *answer.Limit, tx *engine.Tx, of *Limit, f []redcon.RESP) {
	*l = answer.Limit{
		Allowed:   f[0].Int() > 0,
		Quota:     f[1].Int(),
		Remaining: f[2].Int(),
		Wait:      wait(f[3].Int()),
		Reset:     wait(f[4].Int()),
		Reason:    string(f[5].Data),
	}
	a.describe(l, tx, of.Policy, of.Key)
}

// describe adds what is known of the policy, which arg names or spells out.
func (a *Asker) describe(l *answer.Limit, tx *engine.Tx, arg, key []byte) {
	p := tx.Policy(arg)
	if p != nil && p.Usual != nil {
		p = tx.Holding(p, engine.NamedKey(nil, arg, key))
	}
	if p == nil && policy.IsInline(arg) {
		p = new(engine.Policy)
		_ = policy.ParseInline(arg, &p.Policy) // otherwise there would be no decision
	}
	if p == nil { // deleted meanwhile, or only in the policies file
		l.Name = string(arg)
		return
	}
	l.Name, l.Window, l.Unit, l.Shadow = p.Title(), time.Duration(p.Window(tx.Now())), p.Unit, p.Shadow
	if p.Kind == limit.KindLeases {
		l.Unit = policy.ConcurrentRequests
	}
}

// wait converts a time of a reply, in which −1 means never.
func wait(ms int64) time.Duration {
	const most = int64(1<<63-1) / int64(time.Millisecond)
	if ms < 0 {
		return answer.Never
	}
	return time.Duration(min(ms, most)) * time.Millisecond
}
