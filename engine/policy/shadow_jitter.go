package policy

import (
	"math/rand/v2"

	"github.com/stint-dev/stint/engine/limit"
)

// Finish applies the policy's shadow mode and jitter to d. In shadow mode, no request is denied, delayed or granted
// less than its cost. If d grants a lease, Finish sets ResetMs to the TTL of that lease.
func (p *Policy) Finish(d *Decision, cost int64, m limit.Mode) {
	switch {
	case !p.Shadow:
	case m == limit.AtMost && (d.Allowed < cost || d.Reason.Refuses()):
		d.Allowed, d.WaitMs, d.Reason = cost, 0, ReasonShadow
	case d.Reason.Refuses():
		d.Allowed, d.WaitMs, d.Reason = 1, 0, ReasonShadow
	case p.Kind == limit.KindLeak:
		d.WaitMs = 0
	}
	denied := d.Reason.Refuses()
	holdsLease := p.Kind == limit.KindLeases && !denied // holders time their renewals by ResetMs
	if holdsLease && d.Reason == ReasonOK && cost > 0 && m != limit.Peek {
		// Another lease of the key may last longer, as after the TTL was lowered.
		const millisecond = 1_000_000
		d.ResetMs = (limit.LeaseLimitOf(p.Limit).TTL + millisecond - 1) / millisecond
	}
	if p.Jitter == 0 || holdsLease || m == limit.Peek { // a peek is a query, from which operators get dates
		return
	}
	// Use the same fraction for WaitMs and ResetMs to keep their order, so that a client that waits for the later one
	// does not retry early.
	fraction := rand.Int64N(maxJitterMs + 1)
	d.ResetMs = addJitter(d.ResetMs, int64(p.Jitter), fraction)
	// The wait of an allowed request is its turn in a leaky bucket's queue. Jitter there would reorder the requests,
	// and bunch them above the rate.
	if denied {
		d.WaitMs = addJitter(d.WaitMs, int64(p.Jitter), fraction)
	}
}

// maxJitterMs is the most that jitter adds to a time: one hour.
const maxJitterMs = 3_600_000

// addJitter lengthens ms by fraction/maxJitterMs of its jitter range, which is percent of ms and at most maxJitterMs.
// Capping the range rather than the result keeps long waits evenly spread. 0 and -1 (never) stay unchanged.
func addJitter(ms, percent, fraction int64) int64 {
	if ms <= 0 {
		return ms
	}
	// Even 1 % of 100 hours fills the range, so the inner min only prevents an overflow.
	rangeMs := min(min(ms, 100*maxJitterMs)*percent/100, maxJitterMs)
	return ms + rangeMs*fraction/maxJitterMs
}

// InShadow returns the policy as if it had the option SHADOW.
func (p *Named) InShadow() *Named {
	s := *p
	s.Shadow, s.Plain = true, false
	if p.Usual != nil {
		s.Usual = p.Usual.InShadow()
	}
	return &s
}
