// Package share implements the failure mode local, for a node that has lost its quorum or a client whose server is
// unreachable. Each of n processes allows 1/n of every limit, so together they allow about the whole.
// Of a lifetime quota and of kept grants they allow nothing.
//
// Applications should not import it: set the failure mode of the client or the server instead.
//
// A Share lasts for one outage. It keeps its decisions separate from the state before the outage, and only
// reads that. Blocks, bans and exemptions from before it are the caller's to uphold. Like the engine, it has no clock, I/O or goroutines.
package share

import (
	"math"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Share is one process's part of all limits. Any number of goroutines may use it.
type Share struct {
	Keys      *engine.Keyspace // decisions of this outage; sweep it if the outage may be long
	preOutage *engine.Keyspace // state from before the outage; nil: unknown
	parts     int64
}

// New makes the share of one of several processes, parts in number, which uses at most maxMemory bytes. Keys
// that were used before, according to agreed, start with their part of that usage. agreed may be nil.
func New(parts, maxMemory int64, agreed *engine.Keyspace) *Share {
	keys, err := engine.New(engine.Options{Shards: 1, MaxMemory: maxMemory})
	if err != nil {
		panic(err) // maxMemory is negative
	}
	return &Share{Keys: keys, preOutage: agreed, parts: max(1, parts)}
}

// Tx decides like the engine.Tx in it, but with a part of each limit. Answers show the limit and the rest of
// that part. A request that costs more than the part, but not more than the limit, is told to try again after
// a second, because it can pass as soon as the outage is over.
type Tx struct {
	*engine.Tx
	parts     int64
	preOutage *engine.Tx // nil: the state from before is unknown. Its locks come second: End it before using Tx
}

// Begin starts a transaction on a database at now, unix ns. End releases its locks.
func (s *Share) Begin(now int64, db uint8) *Tx {
	if s.preOutage != nil {
		s.Keys.SetAhead(s.preOutage.Ahead())
	}
	tx := &Tx{Tx: s.Keys.Begin(now), parts: s.parts}
	tx.Select(db)
	if s.preOutage != nil {
		tx.preOutage = s.preOutage.Begin(tx.Now())
		tx.preOutage.Select(db)
	}
	return tx
}

// Throttle is engine.Tx.Throttle with a part of the limit.
func (tx *Tx) Throttle(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error) {
	part := tx.prepareLocalLimit(key, policy.Policy{Kind: limit.KindBucket, Limit: l.Params()}, nil)
	r, err := tx.Tx.Throttle(key, limit.BucketLimitOf(part), cost, m)
	return retryableIfWithinLimit(r, cost, l.Capacity), err
}

// Leak is engine.Tx.Leak with a part of the limit.
func (tx *Tx) Leak(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (limit.Result, error) {
	part := tx.prepareLocalLimit(key, policy.Policy{Kind: limit.KindLeak, Limit: l.Params()}, nil)
	r, err := tx.Tx.Leak(key, limit.BucketLimitOf(part), cost, m)
	return retryableIfWithinLimit(r, cost, l.Capacity), err
}

// Window is engine.Tx.Window with a part of the limit.
func (tx *Tx) Window(kind limit.Kind, key []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error) {
	part := tx.prepareLocalLimit(key, policy.Policy{Kind: kind, Limit: l.Params()}, nil)
	r, err := tx.Tx.Window(kind, key, limit.WindowLimitOf(part), cost, m)
	return retryableIfWithinLimit(r, cost, l.Limit), err
}

// Acquire is engine.Tx.Acquire with a part of the limit.
func (tx *Tx) Acquire(key []byte, l limit.LeaseLimit, cost int64, m limit.Mode, id []byte) (limit.Result, error) {
	part := tx.prepareLocalLimit(key, policy.Policy{Kind: limit.KindLeases, Limit: l.Params()}, id)
	r, err := tx.Tx.Acquire(key, limit.LeaseLimitOf(part), cost, m, id)
	return retryableIfWithinLimit(r, cost, l.Limit), err
}

// Unknown replaces a policy that this process does not know, although others may. It allows everything.
var Unknown = engine.NewPolicy(policy.Policy{Scale: 100})

var allowed = engine.Decision{Result: limit.Result{Allowed: 1}}

// Limit is engine.Tx.Limit with a part of the policy's limit.
func (tx *Tx) Limit(p *engine.Policy, key []byte, cost int64, m limit.Mode, id []byte) (engine.Decision, error) {
	if p.Kind == limit.None { // Unknown, perhaps in SHADOW
		return allowed, nil
	}
	whole := tx.resolveFullLimit(p, key)
	d, err := tx.Tx.Limit(tx.localPolicy(whole.policy, whole.key, id), whole.key, cost, m, id)
	return whole.shortenRetryWait(d, cost), err
}

// Decide is engine.Tx.Decide with a part of the policy's limit. A receipt stays in this Share.
func (tx *Tx) Decide(r *engine.Request, m limit.Mode) error {
	if r.Policy.Kind == limit.None {
		r.Decision = allowed
		return nil
	}
	part := *r
	whole := tx.resolveFullLimit(r.Policy, r.Key)
	part.Policy = tx.localPolicy(whole.policy, whole.key, r.ID)
	part.Key = whole.key
	err := tx.Tx.Decide(&part, m)
	r.Decision = whole.shortenRetryWait(part.Decision, r.Cost)
	return err
}

// LimitAll is engine.Tx.LimitAll with a part of each policy's limit.
func (tx *Tx) LimitAll(all []engine.Request) (refused int, err error) {
	parts := slices.Clone(all)
	wholes := make([]fullLimit, len(all))
	for i := range parts {
		r := &parts[i]
		wholes[i] = tx.resolveFullLimit(r.Policy, r.Key)
		r.Policy = wholes[i].policy
		r.Key = wholes[i].key
		all[i].Policy = r.Policy
		if r.Policy.Kind == limit.None {
			r.Policy, r.Cost = &anyLimit, 0 // every limit allows this
		} else {
			r.Policy = tx.localPolicy(r.Policy, r.Key, r.ID)
		}
	}
	refused, err = tx.Tx.LimitAll(parts)
	for i := range all {
		r := &all[i]
		r.Decision = parts[i].Decision
		if r.Policy.Kind == limit.None {
			r.Decision = allowed
		}
		r.Decision = wholes[i].shortenRetryWait(r.Decision, r.Cost)
	}
	return refused, err
}

var anyLimit = engine.NewPolicy(policy.Policy{Kind: limit.KindFixed, Limit: limit.WindowLimit{Limit: 1, Period: limit.MinPeriod}.Params(), Scale: 100})

// retryMs is the wait of a request that may pass as soon as the outage is over.
const retryMs = 1000

// retryableIfWithinLimit turns the wait "never" into a second, if the cost is within the whole limit.
func retryableIfWithinLimit(r limit.Result, cost, whole int64) limit.Result {
	if r.WaitMs < 0 && cost <= whole {
		r.WaitMs = retryMs
	}
	return r
}

// fullLimit is what a share is a part of.
type fullLimit struct {
	policy  *engine.Policy // without kept units: no share is charged to them, so each outage would give them away again
	key     []byte
	hasKept bool
}

// shortenRetryWait shortens the wait of a request that the whole limit may allow.
func (w *fullLimit) shortenRetryWait(d engine.Decision, cost int64) engine.Decision {
	p := w.policy
	maxCost := view.Units(p.Limit)
	if p.Kind == limit.KindCalendar && p.Name != "" && !policy.IsRule(p.Name) {
		maxCost = math.MaxInt64 // the key may have grants that this process does not know
	}
	d.Result = retryableIfWithinLimit(d.Result, cost, maxCost)
	if w.hasKept && d.Reason == engine.ReasonQuota {
		d.WaitMs = min(d.WaitMs, retryMs)
	}
	return d
}

// localPolicy is p with a part of its limit, for a decision on key.
func (tx *Tx) localPolicy(p *engine.Policy, key, id []byte) *engine.Policy {
	own := p.Policy
	own.Limit = tx.prepareLocalLimit(key, own, id)
	part := engine.NewPolicy(own)
	part.Ceiling = p.Ceiling // which includes the key's raise, or a check under a lower tier would forget usage
	return &part
}

// resolveFullLimit returns the policy and the counter that an override from before the outage gives to key.
func (tx *Tx) resolveFullLimit(p *engine.Policy, key []byte) fullLimit {
	if tx.preOutage == nil || p.Usual == nil {
		return fullLimit{policy: p, key: key}
	}
	defer tx.preOutage.End()
	key = tx.preOutage.CounterFor(p, key)
	grants := engine.GrantsOf(tx.preOutage, p)
	kept, _ := grants.Kept(key)
	return fullLimit{policy: grants.HoldingWithoutKept(key), key: key, hasKept: kept > 0}
}

// prepareLocalLimit is this process's part of p's limit, for a decision on key. id is that of a lease.
func (tx *Tx) prepareLocalLimit(key []byte, p policy.Policy, id []byte) limit.Params {
	if p.IsLifetime() { // what a share allows is never charged to the balance, so each outage would give that away again
		view.SetUnits(&p.Limit, 0)
		return p.Limit
	}
	if p.Kind == limit.KindBucket || p.Kind == limit.KindLeak {
		p.Limit = limit.BucketLimitOf(p.Limit).Share(tx.parts).Params()
	} else {
		view.SetUnits(&p.Limit, limit.WindowLimitOf(p.Limit).Share(tx.parts).Limit)
	}
	if tx.preOutage != nil && view.Units(p.Limit) > 0 {
		p.Scale, p.Shadow, p.Ban, p.History = 100, false, policy.Ban{}, 0
		p.Overrides = 0
		tx.carryOverUsage(key, p, id)
	}
	return p.Limit
}
