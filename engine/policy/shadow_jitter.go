package policy

import (
	"math/rand/v2"

	"github.com/stint-dev/stint/engine/limit"
)

// Finish makes of a decision the answer that the policy wants: in its shadow nobody is
// refused or delayed, and nobody gets less than was asked for.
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
	if p.Jitter > 0 {
		// One share for both: whoever takes the later for the earlier is not early.
		basisPoints := rand.Int64N(int64(p.Jitter)*jitterSteps + 1)
		d.WaitMs = addJitter(d.WaitMs, basisPoints)
		d.ResetMs = addJitter(d.ResetMs, basisPoints)
	}
}

// jitterSteps is into how many steps a percent is divided.
const jitterSteps = 100

// addJitter is ms longer by a share, in steps of a percent; never is never.
func addJitter(ms, basisPoints int64) int64 {
	const whole = 100 * jitterSteps
	if ms <= 0 {
		return ms
	}
	return ms + ms/whole*basisPoints + ms%whole*basisPoints/whole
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
