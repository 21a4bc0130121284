package ask

import (
	"errors"
	"net/netip"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// This file has the calls for front ends that do not speak the Redis protocol. A query does their work.

// Limit is a limit for a request.
type Limit struct {
	Policy []byte // as in LIMIT: its name, perhaps with a tier, or a limit spelled out
	Key    []byte
	Cost   int64
	Lease  []byte // ID of the lease, for policies that limit concurrency
	Apart  Apart
	Fail   policy.FailMode // replaces the mode of the policy; FailDefault: it does not

	// Only Enforce reads these two.
	Counter []byte       // the stored key of a rule's inline limit, such as @login:ip=192.0.2.7; nil: Policy:Key
	From    netip.Prefix // the caller's address, for overrides of addresses and networks
}

// Stored returns the key under which Enforce counts.
func (l *Limit) Stored() []byte {
	if l.Counter != nil {
		return l.Counter
	}
	return engine.NamedKey(nil, l.Policy, l.Key)
}

// Apart says that a limit is decided separately. It neither changes the decision on the others nor depends on
// it.
type Apart uint8

// What can be done with a limit.
const (
	Together    = Apart(check.Together)    // not separate: all or nothing with the others
	Alone       = Apart(check.Alone)       // like LIMIT; the caller decides what a denial means
	Shadow      = Apart(check.Shadow)      // like LIMIT with SHADOW: it denies nothing, and counts what it would deny
	Force       = Apart(check.Force)       // take Cost even if the limit has less, because it was already used
	Refund      = Apart(check.Refund)      // give Cost back
	ShadowForce = Apart(check.ShadowForce) // both Shadow and Force
)

// Terms are the options of an application's request, which hold for all of its limits. The texts are as in LIMIT, or
// empty.
type Terms struct {
	ID      string // of the request, and of the lease of a Limit that names none
	TTL     string
	MaxWait string
	Mode    limit.Mode // any but Consume decides each limit by itself
}

// Limits decides on 1 to 64 limits like LIMITALL: either all of them allow the request, or nothing is taken
// from any. An error is an *Error.
//
// Separate limits are decided at the same time. Only the Limits of the decision mention them.
func (a *Asker) Limits(limits []Limit) (answer.Decision, error) {
	if err := a.policies().checkLeasesSupported(limits); err != nil {
		return answer.Decision{}, err
	}
	q := newQuery(a, 0)
	defer q.free()
	r := q.decideTogether(q.buildCheck(limits, Terms{}))
	if err := checkLeasesNotRepeats(limits, &r.Decision); err != nil {
		return answer.Decision{}, err
	}
	return r.Decision, r.cause.orNil()
}

// Check decides an application's request, whose limits are all Together. cause is an *Error or nil. If it is Down,
// failure modes have made d; otherwise the request is invalid and there is no decision.
//
// granted has the units that each limit has granted. If it is nil, those are the costs, or nothing after a denial.
func (a *Asker) Check(limits []Limit, t Terms) (d answer.Decision, granted []int64, cause error) {
	if err := a.policies().checkLeasesSupported(limits); err != nil {
		return d, nil, err
	}
	q := newQuery(a, 0)
	defer q.free()
	r := q.decideCheck(q.buildCheck(limits, t))
	if err := checkLeasesNotRepeats(limits, &r.Decision); err != nil {
		return d, nil, err
	}
	return r.Decision, r.granted, r.cause.orNil()
}

// Enforce decides on the limits that rules have chosen for a gateway's request. It differs from Limits where a
// limit cannot be decided, as with full memory or a missing policy: that one follows its failure mode, and the
// others are still enforced and charged.
//
// cause is an *Error that says why a limit was not decided, or nil. ok is false if the failure mode is error and
// no other limit denies; there is no decision then, but d.Limits has what is known of each limit, or is empty.
func (a *Asker) Enforce(limits []Limit) (d answer.Decision, ok bool, cause error) {
	q := newQuery(a, 0)
	defer q.free()
	r := q.enforceLimits(q.buildCheck(limits, Terms{}))
	return r.Decision, !r.failed, r.cause.orNil()
}

// Undecided answers limits after Limits has failed with err, and returns what Enforce does. In mode open a request
// passes even if it may have been counted. Blocks, bans and exemptions hold.
func (a *Asker) Undecided(limits []Limit, err error) (d answer.Decision, ok bool, cause error) {
	e, known := errors.AsType[*Error](err)
	if !known {
		e = errCorruptReply
	}
	q := newQuery(a, 0)
	defer q.free()
	r := q.fallBackAfterError(q.buildCheck(limits, Terms{}), e)
	return r.Decision, !r.failed, err
}

// FailMode returns the strictest failure mode of these limits, in the order error, closed, local, open.
func (a *Asker) FailMode(limits []Limit) policy.FailMode {
	q := newQuery(a, 0)
	defer q.free()
	c, strictest := q.buildCheck(limits, Terms{}), appliedMode{mode: policy.FailOpen}
	for i := range c.Limits {
		strictest = stricterMode(strictest, q.resolveFailureMode(&c.Limits[i]))
	}
	return strictest.mode
}

// WithoutRules answers a gateway's request by the server's failure mode, on a node that does not know the rules for that
// reason. The results are those of Enforce.
func (a *Asker) WithoutRules(why string) (d answer.Decision, ok bool, cause error) {
	why = "the rules are not known: " + why
	by := a.policies().resolveFailureMode(nil, policy.FailDefault, a.Mode, effectiveFailure(a, check.NotApplied)) // as for an unknown policy
	a.outages().recordFailureAndFallback(why, by)
	d.Allowed, ok = by.mode == policy.FailOpen, by.mode != policy.FailError
	if !d.Allowed {
		d.Wait = time.Second
	}
	if ok {
		d.Limits = []answer.Limit{{Allowed: d.Allowed, Wait: d.Wait, Reason: by.mode.String()}}
	}
	return d, ok, parseError(command.ErrDown(why))
}

// checkLeasesSupported returns an error if a limit has a lease although its policy has another algorithm.
func (p policyLookup) checkLeasesSupported(limits []Limit) error {
	for i := range limits {
		if l := &limits[i]; l.Lease != nil && l.Apart == Together {
			if kind := p.resolvePolicy(l.Policy).Kind; kind != limit.KindLeases && kind != limit.None {
				return leaseUnsupportedError(l)
			}
		}
	}
	return nil
}

// checkLeasesNotRepeats is checkLeasesSupported after the decision, because this node's copy of the policies may lag.
func checkLeasesNotRepeats(limits []Limit, d *answer.Decision) error {
	for i := range d.Limits {
		if limits[i].Lease != nil && check.Reason(d.Limits[i].Reason) == check.ReasonRepeat {
			return leaseUnsupportedError(&limits[i])
		}
	}
	return nil
}

// leaseUnsupportedError rejects a lease under another algorithm. Commands would take it for a request ID, and let repeats pass free.
func leaseUnsupportedError(l *Limit) error {
	return &Error{Text: "policy " + policy.Quote(l.Policy) + " does not limit concurrency: leave the lease out"}
}
