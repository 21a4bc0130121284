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

// localMemory is the memory limit of mode Local, in bytes.
const localMemory = 64 << 20

var (
	errOption   = errors.New("client: an option (Force, AtMost or MaxWait) is not supported by this limit's algorithm")
	errCost     = errors.New("client: the cost must be 0 to 9007199254740991")
	errIDOrTTL  = errors.New("client: invalid ID or TTL: an ID must be at most 128 bytes, and a TTL must be whole milliseconds up to 24 h")
	errNoServer = fmt.Errorf("%w: no server is configured", ErrUnavailable)
)

// localLimiter implements mode Local: it decides checks in this process, against this process's share of each
// limit. Commands without a policy, such as THROTTLE, are converted to the equivalent inline policy.
type localLimiter struct {
	share        *share.Share    // holds the counters and the policies
	configured   map[string]bool // the policy names in Options.Policies
	noServer     bool            // the client was configured without a server
	soleInstance bool            // noServer is set, and no other process shares the limits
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
	p.History = 0 // keep no usage history: the client never reads it, and it would use up localMemory
	tx := l.beginTx()
	if old := tx.Policy([]byte(name)); old != nil && policy.CheckEdit(&old.Policy, &p) != nil {
		tx.DeletePolicy([]byte(name)) // not a legal edit, so the policy must have been deleted and recreated on the server
	}
	return tx.SetPolicy(p)
}

func (l *localLimiter) beginTx() *share.Tx { return l.share.Begin(time.Now().UnixNano(), 0) }

// decider is a share.Tx or an engine.Tx.
type decider interface {
	Decide(*engine.Request, limit.Mode) error
	DecideInline(*engine.Request, limit.Mode) error
	LimitAll([]engine.Request) (denied int, err error)
}

// deciderOf returns the underlying engine.Tx if this process is the sole instance, and otherwise tx. A share.Tx
// denies requests under lifetime quotas, but a sole instance sees all usage and so knows the balance.
func (l *localLimiter) deciderOf(tx *share.Tx) decider {
	if l.soleInstance {
		return tx.Tx
	}
	return tx
}

// resolvePolicy validates a check and returns its policy, or share.Unknown if this process has not learned the
// policy. An error means that the caller's arguments are invalid.
func (l *localLimiter) resolvePolicy(q *checkParams) (*engine.Policy, error) {
	if q.cost < 0 || q.cost > limit.MaxUnits {
		return nil, errCost
	}
	if len(q.id) > limit.MaxLeaseID || !validTTL(q.ttl) {
		return nil, errIDOrTTL
	}
	policyRef := q.policy
	if policyRef == "" {
		policyRef = q.algorithmOrDefault() + ":" + strconv.FormatInt(q.size, 10) + ":" + string(q.appendRateOrPeriod(nil))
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

// algorithmOrDefault returns the algorithm of a check without a policy. Only Window may leave it open.
func (q *checkParams) algorithmOrDefault() string {
	if q.algorithm != "" {
		return q.algorithm
	}
	return policy.AlgorithmOf(limit.WindowLimit{Limit: q.size}.DefaultKind()).Word
}

// decide decides a check of a single limit in this process.
func (l *localLimiter) decide(q *checkParams) (Result, error) {
	p, err := l.resolvePolicy(q)
	if err != nil {
		return Result{}, err
	}
	tx := l.beginTx()
	defer tx.End()
	r := engine.Request{Policy: p, Key: q.counterKey(), Cost: q.cost, ID: q.idOrRandom(), TTL: q.receiptTTL(q.ttl), MaxWait: int64(q.maxWait)}
	if q.policy == "" && (p.Kind == limit.KindLog || p.Kind == limit.KindSliding) {
		err = decideWindow(l.deciderOf(tx), q, &r)
	} else {
		err = l.deciderOf(tx).Decide(&r, q.mode)
	}
	if err != nil && !isOutOfMemory(err) {
		return Result{}, wrapEngineError(err)
	}
	return l.newResult(q, &r, err), nil
}

// decideWindow decides a Window call for a sliding log or a sliding window, as the server's WINDOW does.
func decideWindow(tx decider, q *checkParams, r *engine.Request) error {
	err := tx.DecideInline(r, q.mode)
	isDefaultLog := q.algorithm == "" && r.Policy.Kind == limit.KindLog
	if isOutOfMemory(err) && isDefaultLog { // a sliding window needs no memory to grow, so the key stays limited
		r.Policy = new(engine.NewPolicy(policy.Policy{Kind: limit.KindSliding, Limit: r.Policy.Limit, Scale: 100}))
		err = tx.DecideInline(r, q.mode)
	}
	return err
}

// decideAll decides a LimitAll call in this process.
func (l *localLimiter) decideAll(requests []Request) (Result, []Result, error) {
	now, t := time.Now(), mergeSharedOptions(requests)
	var all []engine.Request         // requests for the same counter are merged into one entry
	of := make([]int, len(requests)) // maps an index in requests to an index in all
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
		// The combined wait is the longest Delay if the call is allowed, and otherwise the longest RetryAfter.
		if allowed {
			wait = max(wait, each[i].Delay)
		} else {
			wait = longerWait(wait, each[i].RetryAfter)
		}
	}
	return combineResults(each, allowed, wait), each, nil
}

// receiptTTL returns the value for engine.Request.TTL: 0 if the check has no ID, and otherwise ttl or the default.
func (q *checkParams) receiptTTL(ttl time.Duration) int64 {
	if q.id == "" {
		return 0
	}
	return cmp.Or(int64(ttl), engine.DefaultReceiptTTL)
}

// settleLocally settles the receipts and leases that mode Local created in this process.
func (l *localLimiter) settleLocally(b *settlementSet) (err error) {
	costs := make(map[string]int64) // summed per key, because requests with the same key were charged as one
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

// limitsConcurrency reports whether a check's policy is known to be a concurrency limit.
func (l *localLimiter) limitsConcurrency(q *checkParams) bool {
	p, err := l.resolvePolicy(q)
	return err == nil && p.Kind == limit.KindLeases
}

// wrapEngineError wraps an error of the local engine. ID conflicts match ErrConflict, as they do when a server
// reports them.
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

// newResult builds the Result of a decision made in this process. err is nil, or an out-of-memory error, in which
// case the check fails open.
func (l *localLimiter) newResult(q *checkParams, d *engine.Request, err error) Result {
	if err != nil || d.Policy == &share.Unknown {
		return q.failOpenOrClosed(Open)
	}
	r := q.newResult(d.Allowed, d.Limit, d.Remaining, d.WaitMs, d.ResetMs)
	tooLarge := d.Reason == engine.ReasonQuota && q.mode != limit.AtMost && d.Cost > limit.WindowLimitOf(d.Policy.Limit).Limit
	if l.noServer && d.Policy.Kind == limit.KindCalendar && tooLarge { // without a server, no grant can raise the limit, so waiting cannot help
		r.RetryAfter = Never
	}
	if d.Policy.Kind == limit.KindLeases && d.Reason == engine.ReasonOK && r.Granted > 0 && q.mode != limit.Peek {
		r.Lease = string(d.ID)
	}
	if l.noServer && d.Reason == engine.ReasonOK && q.mode != limit.Peek { // refundable only without a server, because Refund otherwise goes to a server that never saw this charge
		r.taken, r.sentAt = r.Granted, q.sentAt
	}
	r.Reason = "local"
	if l.noServer && d.Reason == policy.ReasonRepeat {
		r.Reason = "repeat"
	}
	return r
}

// refund implements Client.Refund for a client without a server.
func (l *localLimiter) refund(key string, q *checkParams) (Result, error) {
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

// counterKey returns the key under which the server stores the check's counter.
func (q *checkParams) counterKey() []byte {
	if q.policy == "" {
		return []byte(q.key)
	}
	return engine.NamedKey(nil, []byte(q.policy), []byte(q.key))
}

// idOrRandom returns the check's ID, or a new random ID if it has none.
func (q *checkParams) idOrRandom() []byte {
	if q.id != "" {
		return []byte(q.id)
	}
	return []byte(rand.Text())
}

// renew renews a lease that this process granted, and reports whether the lease exists.
func (l *localLimiter) renew(key, lease string, ttl time.Duration) bool {
	if l == nil || ttl < limit.MinPeriod || ttl > limit.MaxPeriod {
		return false
	}
	tx := l.beginTx()
	defer tx.End()
	ok, err := tx.Renew([]byte(key), []byte(lease), int64(ttl))
	return ok && err == nil
}

// release ends a lease that this process granted, and reports whether the lease existed.
func (l *localLimiter) release(key, lease string) bool {
	if l == nil {
		return false
	}
	tx := l.beginTx()
	defer tx.End()
	ok, err := tx.Release([]byte(key), []byte(lease))
	return ok && err == nil
}
