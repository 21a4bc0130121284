package ask

import (
	"bytes"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/limitview"
)

// describer turns rows into what HTTP callers are told, by adding what this node knows of their policies. It has the
// memory for that, so it allocates nothing.
type describer struct {
	asker *Asker
	tx    engine.Tx
	own   engine.Policy // an inline limit, or a copy with the caller's address
	bare  engine.Policy // without options
	key   []byte

	limits []check.Limit // of the command whose rows these are
}

// begin starts to read the state of a database, for rows of a command with these limits. end must follow before the store
// is asked again.
func (d *describer) begin(a *Asker, db uint8, limits []check.Limit) {
	d.asker, d.limits = a, limits
	a.State.BeginInto(&d.tx, 0)
	d.tx.Select(db)
}

func (d *describer) end() {
	d.limits = nil
	d.tx.End()
}

// describeRow makes l the decision in a row.
func (d *describer) describeRow(l *answer.Limit, of *check.Limit, row *check.Row) {
	*l = answer.Limit{
		Allowed: row.Allowed > 0, Quota: row.Limit, Remaining: row.Remaining,
		Wait: check.Duration(row.WaitMs), Reset: check.Duration(row.ResetMs), Reason: string(row.Reason),
	}
	d.describePolicy(l, of)
	inShadow := (l.Shadow && l.Allowed) || row.Reason == check.ReasonShadow // a follower may not know of an edit yet
	l.Shadow = inShadow || of.Handling.OnlyObserves() || row.Reason == check.ReasonError
}

// describePolicy adds what is known of the limit's policy.
func (d *describer) describePolicy(l *answer.Limit, of *check.Limit) {
	p := d.findPolicy(of)
	if p == nil { // deleted meanwhile, or only in the policies file
		l.Name = string(check.PolicyName(of.Policy))
		counted := l.Reason == string(check.ReasonOK) || l.Reason == string(check.ReasonQuota)
		l.Lifetime = counted && (l.Reset == answer.Never || (l.Quota == 0 && !l.Allowed)) // no other limit replies that
		return
	}
	if p.HasTiers() && of.Handling == check.Together {
		p = d.lowestTier(p, of)
	}
	prepaid := limitview.Units(p.Limit) == 0
	if p.Usual != nil {
		d.own = *p
		d.own.From = of.From()
		p = d.tx.Holding(&d.own, d.storedKey(of))
	}
	by, reason := &p.Policy, check.Reason(l.Reason)
	if reason == check.ReasonLocal && (by.Kind == limit.KindBucket || by.Kind == limit.KindLeak) { // at this node's share of the rate
		d.bare.Policy, by = *by, &d.bare.Policy
		d.tx.End() // Nodes waits for the log entry that is being applied, which may need this stripe
		by.Limit = limit.BucketLimitOf(by.Limit).Share(int64(d.asker.Nodes())).Params()
	}
	l.Describe(by, d.tx.Wall(d.tx.Now()))
	if by.Kind == limit.KindCalendar && reason != check.ReasonError {
		spent := reason == check.ReasonQuota && l.Wait == answer.Never && (prepaid || d.sumCosts(of) <= l.Quota)
		l.Lifetime = l.Lifetime || l.Quota == 0 || spent
	}
	if reason == check.ReasonOK && (by.Kind == limit.KindSliding || by.Kind == limit.KindLog) {
		l.Next = d.nextInWindow(l, by, d.storedKey(of))
	}
}

func (d *describer) findPolicy(of *check.Limit) *engine.Policy {
	if p := check.FindPolicy(of.Policy, d.tx.Policy); p != nil {
		return p
	}
	if p := check.FindPolicy(of.Policy, d.tx.RetiredPolicy); p != nil {
		return p
	}
	if !policy.IsInline(of.Policy) || policy.ParseInline(of.Policy, &d.bare.Policy) != nil {
		return nil
	}
	rule, _, _ := bytes.Cut(of.Counter, []byte(":"))
	d.own = policy.ForRule(d.bare.Policy, d.tx.Policy(rule))
	return &d.own
}

// lowestTier returns p under the tier that has decided a limit, whose counter other limits may name under a lower one.
func (d *describer) lowestTier(p *engine.Policy, of *check.Limit) *engine.Policy {
	for i := range d.limits {
		l := &d.limits[i]
		if l == of || l.Handling != check.Together || !bytes.Equal(l.Key, of.Key) || !check.SamePolicy(l.Policy, of.Policy) {
			continue
		}
		if other := d.findPolicy(l); other != nil && check.IsLower(&other.Policy, &p.Policy) {
			p = other
		}
	}
	return p
}

// sumCosts returns what the command asks of the limit's counter, which it may name more than once.
func (d *describer) sumCosts(of *check.Limit) int64 {
	cost := of.Cost
	for i := range d.limits {
		l := &d.limits[i]
		together := l != of && l.Handling == check.Together && of.Handling == check.Together
		if together && bytes.Equal(l.Key, of.Key) && check.SamePolicy(l.Policy, of.Policy) {
			cost += l.Cost
		}
	}
	return cost
}

func (d *describer) storedKey(of *check.Limit) []byte {
	d.key = of.AppendStoredKey(d.key[:0])
	return d.key
}

// nextInWindow returns the time until a sliding window or log has one more unit. The reply does not tell, so it
// peeks at this node's state. It returns 0 if that differs from the reply, as on a follower that lags.
func (d *describer) nextInWindow(l *answer.Limit, p *policy.Policy, key []byte) time.Duration {
	d.bare = engine.NewPolicy(policy.Policy{Kind: p.Kind, Limit: p.Limit, Scale: p.Scale})
	next, err := d.tx.Limit(&d.bare, key, max(0, l.Remaining)+1, limit.Peek, nil)
	if err != nil || next.Remaining != l.Remaining || next.WaitMs < 0 {
		return 0
	}
	return min(check.Duration(next.WaitMs), l.Reset)
}
