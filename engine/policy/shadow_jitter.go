package policy

import (
	"math/rand/v2"

	"github.com/stint-dev/stint/engine/limit"
)

// Finish applies the policy's shadow mode and jitter to d. In shadow mode, no request is denied, delayed or granted
// less than its cost.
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
		// Use the same factor for WaitMs and ResetMs to keep their order, so that a client that waits for the later
		// one does not retry early.
		basisPoints := rand.Int64N(int64(p.Jitter)*jitterSteps + 1)
		d.WaitMs = addJitter(d.WaitMs, basisPoints)
		d.ResetMs = addJitter(d.ResetMs, basisPoints)
	}
}

// jitterSteps is the number of basis points in one percent.
const jitterSteps = 100

// addJitter lengthens ms by basisPoints hundredths of a percent. It leaves 0 and -1 (never) unchanged.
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
