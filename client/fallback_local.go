package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
)

// localMemory bounds what is kept for mode Local, bytes.
const localMemory = 64 << 20

var (
	errOption   = errors.New("client: an option that this limit does not have")
	errCost     = errors.New("client: the cost must be 0 to 9007199254740991")
	errIDOrTTL  = errors.New("client: an ID has at most 128 bytes, and a TTL is whole milliseconds up to 24 h")
	errNoServer = fmt.Errorf("%w: there is no server", ErrUnavailable)
)

// localLimiter decides in this process, by its share of each limit. Commands are decided as
// the policy that says the same.
type localLimiter struct {
	share        *share.Share    // has the policies too
	configured   map[string]bool // the names of Options.Policies
	noServer     bool            // there is no server
	soleInstance bool            // nor another instance
}

func newLocalLimiter(instances int64, policies map[string]string) (*localLimiter, error) {
	l := &localLimiter{share: share.New(instances, localMemory, nil), configured: make(map[string]bool)}
	for name, spec := range policies {
		if err := l.setPolicy(name, spec); err != nil {
			return nil, fmt.Errorf("client: policy %q: %w", name, err)
		}
		l.configured[name] = true
	}
	return l, nil
}

// runExpirySweep frees expired counters until ctx ends.
func (l *localLimiter) runExpirySweep(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			l.share.Keys.Advance(now.UnixNano())
			for l.share.Keys.Sweep(64) {
			}
		}
	}
}

// setPolicy stores a policy, with spec as in POLICY SET.
func (l *localLimiter) setPolicy(name, spec string) error {
	p, err := policy.Parse([]byte(name), bytes.Fields([]byte(spec)))
	if err != nil {
		return err
	}
	p.History = 0 // nothing reads it here, and it would fill localMemory
	tx := l.beginTx()
	if old := tx.Policy([]byte(name)); old != nil && policy.CheckEdit(&old.Policy, &p) != nil {
		tx.DeletePolicy([]byte(name)) // as on the server, where this cannot have been an edit
	}
	return tx.SetPolicy(p)
}

func (l *localLimiter) beginTx() *share.Tx { return l.share.Begin(time.Now().UnixNano(), 0) }

// decider is a share.Tx or an engine.Tx.
type decider interface {
	Decide(*engine.Request, limit.Mode) error
	LimitAll([]engine.Request) (denied int, err error)
}

// deciderOf returns what decides in a transaction. A share has no part of a lifetime quota, but a process that has all
// counts knows the balance.
func (l *localLimiter) deciderOf(tx *share.Tx) decider {
	if l.soleInstance {
		return tx.Tx
	}
	return tx
}

// resolvePolicy is the limit that a question is about, share.Unknown if this process does not know the policy. Errors
// are the caller's.
func (l *localLimiter) resolvePolicy(q *question) (*engine.Policy, error) {
	if q.cost < 0 || q.cost > limit.MaxUnits {
		return nil, errCost
	}
	if len(q.id) > limit.MaxLeaseID || !validTTL(q.ttl) {
		return nil, errIDOrTTL
	}
	policyRef := q.policy
	if policyRef == "" {
		policyRef = q.algorithm + ":" + strconv.FormatInt(q.size, 10) + ":" + string(q.appendRateOrPeriod(nil))
	}
	name, tier, hasTier := policy.CutTier([]byte(policyRef))
	p := l.beginTx().Policy(name)
	if policy.IsInline(name) {
		var inline policy.Policy
		if err := policy.ParseInline(name, &inline); err != nil {
			return nil, fmt.Errorf("client: %w", err)
		}
		full := engine.NewPolicy(inline)
		p = &full
	} else if p == nil && l.noServer {
		return nil, fmt.Errorf("client: %w: Options.Policies has no %q", ErrUnknownPolicy, name)
	} else if p == nil {
		return &share.Unknown, nil
	}
	if hasTier {
		p, _ = p.InTier(tier)
	}
	if (q.mode == limit.Force || q.mode == limit.AtMost) && (p.Kind == limit.KindLeak || p.Kind == limit.KindLeases) {
		return nil, errOption
	}
	if q.maxWait != 0 && q.policy == "" && p.Kind != limit.KindLeak {
		return nil, errOption
	}
	return p, nil
}

// decide answers one question.
func (l *localLimiter) decide(q *question) (Result, error) {
	p, err := l.resolvePolicy(q)
	if err != nil {
		return Result{}, err
	}
	tx := l.beginTx()
	defer tx.End()
	r := engine.Request{Policy: p, Key: q.counterKey(), Cost: q.cost, ID: q.idOrRandom(), TTL: q.receiptTTL(q.ttl), MaxWait: int64(q.maxWait)}
	err = l.deciderOf(tx).Decide(&r, q.mode)
	if err != nil && !isOutOfMemory(err) {
		return Result{}, wrapEngineError(err)
	}
	return l.newResult(q, &r, err), nil
}

// decideAll answers LimitAll.
func (l *localLimiter) decideAll(requests []Request) (Result, []Result, error) {
	now, t := time.Now(), mergeSharedOptions(requests)
	var all []engine.Request         // those for the same limit are one
	of := make([]int, len(requests)) // which of all decides on a request
	for i := range requests {
		q := &requests[i].q
		p, err := l.resolvePolicy(q)
		if err != nil {
			return Result{}, nil, err
		}
		key := q.counterKey()
		of[i] = slices.IndexFunc(all, func(r engine.Request) bool { return bytes.Equal(r.Key, key) })
		if of[i] < 0 {
			of[i] = len(all)
			all = append(all, engine.Request{Policy: p, Key: key, ID: q.idOrRandom(), TTL: q.receiptTTL(t.ttl), MaxWait: int64(t.maxWait)})
		}
		r := &all[of[i]]
		r.Cost = min(r.Cost+q.cost, limit.MaxUnits+1)
	}
	tx := l.beginTx()
	defer tx.End()
	first, err := l.deciderOf(tx).LimitAll(all)
	if err != nil && !isOutOfMemory(err) {
		return Result{}, nil, wrapEngineError(err)
	}
	allowed := first < 0 || err != nil
	each, wait := make([]Result, len(requests)), time.Duration(0)
	for i := range each {
		q := requests[i].q
		q.sentAt = now
		each[i] = l.newResult(&q, &all[of[i]], err)
		if !allowed {
			each[i].Lease, each[i].taken = "", 0
		}
		// All together wait for the slowest: to go on if they are allowed, else to ask again.
		switch r := &each[i]; {
		case allowed:
			wait = max(wait, r.Delay)
		case r.RetryAfter == Never || wait == Never:
			wait = Never
		default:
			wait = max(wait, r.RetryAfter)
		}
	}
	return combineResults(each, allowed, slices.Index(of, first), wait), each, nil
}

// receiptTTL is the TTL of an engine.Request, for a call that has ttl.
func (q *question) receiptTTL(ttl time.Duration) int64 {
	if q.id == "" {
		return 0
	}
	return cmp.Or(int64(ttl), engine.DefaultReceiptTTL)
}

// settleLocally settles the receipts and leases that were granted here.
func (l *localLimiter) settleLocally(b *bill) (err error) {
	costs := make(map[string]int64) // settlements with the same key were one request
	for _, s := range b.settlements {
		costs[s.name] += s.cost
		if costs[s.name] > limit.MaxUnits {
			return errCost
		}
	}
	tx := l.beginTx()
	defer tx.End()
	var missing []string
	for _, s := range b.settlements {
		if known, failed := tx.Settle([]byte(s.name), []byte(b.id), costs[s.name]); failed != nil {
			err = wrapEngineError(failed)
		} else if !known && s.state != stateAbsent {
			missing = append(missing, s.name)
		}
	}
	if missing != nil {
		return errors.Join(noReceiptError(b.id, missing...), err)
	}
	return err
}

// limitsConcurrency reports whether a question is known to be for a lease.
func (l *localLimiter) limitsConcurrency(q *question) bool {
	p, err := l.resolvePolicy(q)
	return err == nil && p.Kind == limit.KindLeases
}

// wrapEngineError gives an error of the engine the type that it has from a server.
func wrapEngineError(err error) error {
	wrapped := fmt.Errorf("client: %w", err)
	switch err {
	case engine.ErrRepeatCost, engine.ErrSettled, engine.ErrFinalCost, limit.ErrLeaseCost:
		return &replyError{ErrConflict, wrapped}
	}
	return wrapped
}

// isOutOfMemory says whether a decision failed because localMemory is used up.
func isOutOfMemory(err error) bool {
	return errors.Is(err, engine.ErrOOM)
}

// newResult is the Result of a decision by this process. err is isOutOfMemory's, nil if it was made.
func (l *localLimiter) newResult(q *question, d *engine.Request, err error) Result {
	if err != nil || d.Policy == &share.Unknown {
		return q.failOpenOrClosed(Open)
	}
	r := q.newResult(d.Allowed, d.Limit, d.Remaining, d.WaitMs, d.ResetMs)
	tooLarge := d.Reason == engine.ReasonQuota && q.mode != limit.AtMost && d.Cost > limit.WindowLimitOf(d.Policy.Limit).Limit
	if l.noServer && d.Policy.Kind == limit.KindCalendar && tooLarge { // a share waits for the grants that a server may know
		r.RetryAfter = Never
	}
	if d.Policy.Kind == limit.KindLeases && d.Reason == engine.ReasonOK && r.Granted > 0 && q.mode != limit.Peek {
		r.Lease = string(d.ID)
	}
	if l.noServer && d.Reason == engine.ReasonOK && q.mode != limit.Peek { // a server can give nothing back of it
		r.taken, r.sentAt = r.Granted, q.sentAt
	}
	r.Reason = "local"
	if l.noServer && d.Reason == policy.ReasonRepeat {
		r.Reason = "repeat"
	}
	return r
}

// refund is Refund without a server.
func (l *localLimiter) refund(key string, q *question) (Result, error) {
	if q.cost < 0 || q.cost > limit.MaxUnits {
		return Result{}, errCost
	}
	tx := l.beginTx()
	defer tx.End()
	r, err := tx.Refund([]byte(key), q.cost, q.refundOf)
	if err != nil {
		return Result{}, fmt.Errorf("client: %w", err)
	}
	return q.newResult(r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs), nil
}

// counterKey is the key under which the server keeps the limiter.
func (q *question) counterKey() []byte {
	if q.policy == "" {
		return []byte(q.key)
	}
	return engine.NamedKey(nil, []byte(q.policy), []byte(q.key))
}

// idOrRandom is the id that the caller has given, or a new one.
func (q *question) idOrRandom() []byte {
	if q.id != "" {
		return []byte(q.id)
	}
	return []byte(rand.Text())
}

// renew renews a lease that was granted here, and says whether there is one.
func (l *localLimiter) renew(key, lease string, ttl time.Duration) bool {
	if l == nil || ttl < limit.MinPeriod || ttl > limit.MaxPeriod {
		return false
	}
	tx := l.beginTx()
	defer tx.End()
	ok, err := tx.Renew([]byte(key), []byte(lease), int64(ttl))
	return ok && err == nil
}

// release ends a lease that was granted here, and says whether there was one.
func (l *localLimiter) release(key, lease string) bool {
	if l == nil {
		return false
	}
	tx := l.beginTx()
	defer tx.End()
	ok, err := tx.Release([]byte(key), []byte(lease))
	return ok && err == nil
}
