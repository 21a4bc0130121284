package ask

import (
	"bytes"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// read turns a row into the decision on a limit.
func (a *Asker) read(l *answer.Limit, tx *engine.Tx, of *Limit, w *row) {
	*l = answer.Limit{Allowed: w.allowed > 0, Quota: w.quota, Remaining: w.remaining, Wait: wait(w.waitMs), Reset: wait(w.resetMs), Reason: "ok"}
	if string(w.reason) != l.Reason { // the usual one is not copied
		l.Reason = string(w.reason)
	}
	a.describe(l, tx, of)
	l.Shadow = (l.Shadow && l.Allowed) || l.Reason == "shadow" // a follower may not know of an edit yet
}

// describe adds what is known of the limit's policy.
func (a *Asker) describe(l *answer.Limit, tx *engine.Tx, of *Limit) {
	p := tx.Policy(of.Policy)
	if p == nil {
		p = tx.RetiredPolicy(of.Policy)
	}
	var inline policy.Policy
	if p == nil && policy.IsInline(of.Policy) && policy.ParseInline(of.Policy, &inline) == nil {
		rule, _, _ := bytes.Cut(of.Counter, []byte(":"))
		p = new(policy.ForRule(inline, tx.Policy(rule)))
	}
	if p == nil { // deleted meanwhile, or only in the policies file
		l.Name = string(of.Policy)
		return
	}
	if p.Usual != nil {
		own := *p
		own.From = of.From
		p = tx.Holding(&own, of.Stored())
	}
	by := p.Policy
	if l.Reason == "local" && (by.Kind == limit.KindBucket || by.Kind == limit.KindLeak) { // at this node's share of the rate
		tx.End() // Nodes waits for the log entry that is being applied, which may need this shard
		by.Limit = limit.BucketLimitOf(by.Limit).Share(int64(a.Nodes())).Params()
	}
	l.Describe(&by, tx.Wall(tx.Now()))
	if l.Reason == "ok" && (by.Kind == limit.KindSliding || by.Kind == limit.KindLog) {
		l.Next = nextInWindow(l, tx, &by, of.Stored())
	}
}

// nextInWindow returns the time until a sliding window or log has one more unit. The reply does not tell, so it
// peeks at this node's state. It returns 0 if that differs from the reply, as on a follower that lags.
func nextInWindow(l *answer.Limit, tx *engine.Tx, p *policy.Policy, key []byte) time.Duration {
	bare := engine.NewPolicy(policy.Policy{Kind: p.Kind, Limit: p.Limit, Scale: p.Scale})
	d, err := tx.Limit(&bare, key, max(0, l.Remaining)+1, limit.Peek, nil)
	if err != nil || d.Remaining != l.Remaining || d.WaitMs < 0 {
		return 0
	}
	return min(wait(d.WaitMs), l.Reset)
}

// wait converts a time of a reply, in which −1 means never.
func wait(ms int64) time.Duration {
	const most = int64(1<<63-1) / int64(time.Millisecond)
	if ms < 0 {
		return answer.Never
	}
	return time.Duration(min(ms, most)) * time.Millisecond
}
