package layers

import (
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/policy"
)

// ErrExempt is returned for a raise if the key is exempt for the raise's whole duration.
var ErrExempt = errors.New("the key is exempt, so it has no limit to raise: end the exemption, or set an absolute limit")

var errOverflow = errors.New("the raised limit would be higher than its algorithm allows: use a smaller number, or exempt the key with OPEN")

var errZeroFactor = errors.New("the key's limit is 0, and a factor does not multiply grants: raise the limit with +N, or use GRANT")

// pushRaise adds a factor or an addition to the stack. The raise stays relative if the policy has tiers or the
// stack already has a relative raise. Otherwise it is converted to fixed limits. p.Limit is the limit that the key
// would have without the stack.
func (s *Stack) pushRaise(p *policy.Policy, o policy.Override) error {
	lasting := s.layersLastingUntil(o.Until)
	if lasting.Effect(p.Kind, p.Limit).Exempt {
		return ErrExempt
	}
	if !p.HasTiers() && !s.HasRaise() {
		return s.pushRaiseAsFixedLimits(p, o)
	}
	if o.Rule == policy.Plus {
		s.pushAddition(o)
	} else {
		s.pushFactor(o)
	}
	if s.countRaises() > MaxRaises {
		return ErrRaises
	}
	clipped := s.Effect(p.Kind, p.Limit).Clipped
	for _, t := range p.Tiers.All() {
		clipped = clipped || s.Effect(p.Kind, p.LimitOf(t)).Clipped
	}
	if clipped {
		return errOverflow
	}
	return nil
}

// pushAddition adds a +N raise. Two permanent additions are merged into one layer if only blocks lie between them.
func (s *Stack) pushAddition(o policy.Override) {
	at := len(s.Layers) - 1
	for at >= 0 && isBlock(s.Layers[at]) {
		at--
	}
	if at < 0 || s.Layers[at].Rule != policy.Plus || !isPermanent(s.Layers[at]) || !isPermanent(o) {
		s.Layers = append(s.Layers, o)
		return
	}
	view.SetRaise(&o.Limit, view.Raise(o.Limit)+view.Raise(s.Layers[at].Limit))
	s.Layers[at] = inheritNote(o, s.Layers[at])
}

// pushFactor adds an xN raise. If the key already has the same factor, and both are temporary or both permanent,
// they become one layer with the later expiry. Running an x10 runbook twice thus gives 10 times the limit, not 100.
func (s *Stack) pushFactor(o policy.Override) {
	at := slices.IndexFunc(s.Layers, func(old policy.Override) bool {
		return old.Rule == policy.Times && old.Limit == o.Limit && isPermanent(old) == isPermanent(o)
	})
	if at < 0 {
		s.Layers = append(s.Layers, o)
		return
	}
	o.Until = max(o.Until, s.Layers[at].Until)
	o = inheritNote(o, s.Layers[at])
	s.Layers[at] = o
	if covered := slices.ContainsFunc(s.Layers[at:], isLimitOrExemption); covered {
		s.Layers = append(slices.Delete(s.Layers, at, at+1), o)
	}
}

// topLimitIncludesFactor reports whether o is a temporary xN raise that has already been applied. That is assumed
// if the topmost limit is temporary and equals N times the limit beneath it.
func (s *Stack) topLimitIncludesFactor(p *policy.Policy, o policy.Override) bool {
	limits := s.Clone()
	limits.EndBlocks()
	top := len(limits.Layers) - 1
	if o.Rule != policy.Times || isPermanent(o) || top < 0 || isPermanent(limits.Layers[top]) {
		return false
	}
	shown := limits.Layers[top].Limit
	limits.Layers[top] = o
	return limits.Effect(p.Kind, p.Limit).Limit == shown
}

// layersLastingUntil returns the layers that do not end before t.
func (s *Stack) layersLastingUntil(t int64) *Stack {
	return &Stack{Layers: slices.DeleteFunc(slices.Clone(s.Layers), func(o policy.Override) bool { return o.Until < t })}
}

func inheritNote(o, old policy.Override) policy.Override {
	if o.Note == "" {
		o.Note = old.Note
	}
	return o
}

// countRaises returns the number of layers that count towards MaxRaises: the raises, and all but one of the
// temporary limits and exemptions. Temporary limits count because pushRaiseAsFixedLimits stores raises in that
// form.
func (s *Stack) countRaises() (n int) {
	temporary := 0
	for _, o := range s.Layers {
		if isRaise(o) {
			n++
		} else if isLimitOrExemption(o) && !isPermanent(o) {
			temporary++
		}
	}
	return n + max(temporary-1, 0)
}

// pushRaiseAsFixedLimits stores a raise as absolute limits, which must stay correct as the existing layers expire.
// It adds a layer that expires with the raise, and raises the limits of the layers that expire sooner.
func (s *Stack) pushRaiseAsFixedLimits(p *policy.Policy, raise policy.Override) error {
	// raisedAt applies the raise to the layers that last until at least t. clipped records whether any result was
	// clamped.
	clipped := false
	old := s.layersLastingUntil(0)
	raisedAt := func(t int64) Effect {
		lasting := old.layersLastingUntil(t)
		if !lasting.topLimitIncludesFactor(p, raise) {
			lasting.Layers = append(lasting.Layers, raise)
		}
		e := lasting.Effect(p.Kind, p.Limit)
		clipped = clipped || e.Clipped
		return e
	}
	at := 0 // index for the new layer: above the limits that last at least as long
	for i := range s.Layers {
		switch o := &s.Layers[i]; {
		case isBlock(*o):
		case o.Until >= raise.Until:
			at = i + 1
		case o.Rule == policy.OtherLimit:
			o.Limit = raisedAt(o.Until).Limit
		}
	}
	e := raisedAt(raise.Until)
	endsAtZero := view.Units(e.Limit) == 0 && !p.IsLifetime() // lifetime quotas are excluded, because earlier releases allow xN on a lifetime limit of 0
	layer := policy.Override{Rule: policy.OtherLimit, Limit: e.Limit, Zone: e.Zone, Note: raise.Note, Until: raise.Until}
	switch {
	case endsAtZero && view.Units(raisedAt(0).Limit) == 0:
		return errZeroFactor
	case endsAtZero: // add no layer: only the layers that expire sooner have a nonzero limit to multiply
	case at > 0 && s.Layers[at-1].Until == raise.Until:
		s.Layers[at-1] = inheritNote(layer, s.Layers[at-1])
	default:
		s.Layers = slices.Insert(s.Layers, at, layer)
	}
	s.dropRepeatedLimits()
	switch {
	case clipped:
		return errOverflow
	case s.countRaises() > MaxRaises:
		return ErrRaises
	}
	return nil
}

// dropRepeatedLimits removes redundant temporary limits. A layer is redundant if the layer directly beneath it is
// temporary, has the same limit, and lasts at least as long.
func (s *Stack) dropRepeatedLimits() {
	for i := len(s.Layers) - 1; i > 0; i-- {
		o, beneath := s.Layers[i], s.Layers[i-1]
		equal := o.Rule == policy.OtherLimit && beneath.Rule == o.Rule && beneath.Limit == o.Limit && beneath.Zone == o.Zone
		if equal && !isPermanent(beneath) && beneath.Until >= o.Until {
			s.Layers[i-1] = inheritNote(beneath, o)
			s.Layers = slices.Delete(s.Layers, i, i+1)
		}
	}
}
