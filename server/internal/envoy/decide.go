package envoy

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/envoy/rls"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// decide decides each descriptor of a request, and returns the overall decision.
//
// Limits are decided atomically: if one denies, the others are not charged. The following are decided separately:
//
//   - Refunds.
//   - Limits in shadow mode, which never deny.
//   - Limits in quota mode, which deny the request only if all of them are exhausted.
//   - Explicit costs (hits_addend) of a forced descriptor. Envoy may report such a cost after the response, when
//     it is too late to deny, and the report looks like any other request.
func (h *Handler) decide(ctx context.Context, r *request) (d answer.Decision, err error) {
	if len(r.domain) == 0 || len(r.descriptors) == 0 {
		return d, grpcErrorf(codes.InvalidArgument, "the request has no domain or no descriptors")
	}
	if err := h.matchRules(r); err != nil {
		return d, err
	}
	h.resolveForce(r)
	limits := r.buildLimits(h.Asker)
	if len(limits) > maxLimits {
		return d, errTooManyLimits
	}
	if len(limits) > 0 {
		d.Limits, err = h.enforceWithBlockChecks(r)
		if err != nil {
			h.Asker.Errors.Request(h.Log, err, "envoy", rls.Client(ctx))
		}
		if len(d.Limits) == 0 {
			r.countDecisions(false)
			return d, toGRPCError(err)
		}
		h.denyZeroQuotaChecks(r, d.Limits)
	}
	r.combineDescriptorResults(&d) // sets d.Allowed, taking the limits in quota mode into account
	r.countDecisions(d.Allowed)
	for i := range d.Limits {
		if check.VerdictOf(!d.Allowed, check.Reason(d.Limits[i].Reason)) == check.Fail {
			return d, toGRPCError(err)
		}
	}
	return d, nil
}

// buildLimits fills r.limits with a limit for each limited descriptor, and returns it. Call it only once per
// request.
func (r *request) buildLimits(a *dispatch.Asker) []dispatch.Limit {
	client := r.clientAddress()
	for i := range r.descriptors {
		if x := &r.descriptors[i]; x.isLimited() {
			x.setCost(r.hits)
			r.limits = append(r.limits, r.buildLimit(x, client))
			if x.canonical != nil {
				r.useCanonicalKey(a, x, &r.limits[len(r.limits)-1])
			}
		}
	}
	return r.limits
}

// toGRPCError converts a server error to a gRPC status. Envoy then applies its failure_mode_deny setting.
func toGRPCError(err error) error {
	var askErr *dispatch.Error
	if !errors.As(err, &askErr) || askErr.Down {
		return grpcErrorf(codes.Unavailable, "%v", err)
	}
	return grpcErrorf(codes.FailedPrecondition, "%v", err)
}

// matchRules sets the limit of each descriptor that matches a rule or has a limit override.
func (h *Handler) matchRules(r *request) error {
	all := h.Rules.Rules()
	if !all.Has(r.domain) {
		h.Asker.Wiring.Report(h.Log, check.WiringEnvoyUnknownDomain, "domain", check.Clip(r.domain))
		return nil
	}
	return r.matchRules(all)
}

func (r *request) matchRules(all *rules.Envoy) (err error) {
	var replaced []string
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.override == nil {
			x.limit = all.Find(r.domain, x.entries)
			x.hashed = all.HashedEntries(x.limit, x.entries)
		} else {
			x.limit, err = x.override.toEnvoyLimit(x.entries)
			if err != nil {
				return err
			}
			x.hashed = all.HashedEntriesOfSentLimit(r.domain, x.entries)
			r.findRuleIgnoringOverride(x, all)
		}
		if x.limit != nil {
			r.canonicalizeEntries(x, all)
			x.limit.Origin.Count()
			replaced = append(replaced, x.limit.Replaces...)
		}
	}
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.limit != nil && slices.Contains(replaced, x.limit.Name) {
			x.limit = nil
		}
		if x.withoutOverride != nil && slices.Contains(replaced, x.withoutOverride.limit.Name) {
			x.withoutOverride = nil
		}
	}
	return nil
}

// toEnvoyLimit converts the override to a fixed-window limit, which replaces the limit from the rules.
func (o *limitOverride) toEnvoyLimit(entries []rules.EnvoyEntry) (*rules.EnvoyLimit, error) {
	const maxPeriod = uint64(limit.MaxPeriod)
	if o.unit < 1 || o.unit > uint64(len(rules.EnvoyUnits)) {
		return nil, grpcErrorf(codes.InvalidArgument, "a descriptor's limit override has the unknown time unit %d", o.unit)
	}
	unit := rules.EnvoyUnits[o.unit-1].Length
	times := uint64(max(1, uint32(o.multiplier)))
	if times > maxPeriod/uint64(unit) {
		return nil, grpcErrorf(codes.InvalidArgument, "a descriptor's limit override has a window of more than 73 years")
	}
	keys := make([]string, len(entries))
	for i := range entries {
		keys[i] = string(entries[i].Key)
	}
	l := &rules.EnvoyLimit{Title: strings.Join(keys, ".")}
	l.FixedWindow(o.requests, unit*time.Duration(times))
	return l, nil
}

// isLimited reports whether the descriptor has a finite limit to check.
func (x *descriptor) isLimited() bool { return x.limit != nil && !x.limit.Unlimited }

// buildLimit returns the limit to check for x. client is used as the caller's address, unless the descriptor
// contains an address itself.
func (r *request) buildLimit(x *descriptor, client netip.Prefix) dispatch.Limit {
	l := dispatch.Limit{Policy: x.limit.Policy, Cost: x.cost, Apart: x.apart, From: client}
	if x.override == nil {
		x.rulePolicy = l.Policy
	}
	r.setKeyAndCounter(&l, x, x.entries)
	for _, e := range x.entries {
		if n, ok := policy.ParseNetwork(e.Value); ok && (n.IsSingleIP() || !l.From.IsValid()) && rulekey.NamesAddress(unsafeString(e.Key)) {
			l.From = n
		}
	}
	return l
}

// setKeyAndCounter sets the key of l from a spelling of x's entries, and its counter if l is an inline limit. Both
// point into r.keyBuf, and stay valid even if later appends reallocate the buffer.
func (r *request) setKeyAndCounter(l *dispatch.Limit, x *descriptor, entries []rules.EnvoyEntry) {
	begin := len(r.keyBuf)
	r.keyBuf = rulekey.AppendDescriptor(r.keyBuf, r.domain, entries, x.hashed)
	l.Key = slices.Clip(r.keyBuf[begin:])
	if policy.IsInline(l.Policy) {
		begin = len(r.keyBuf)
		r.keyBuf = rulekey.AppendEnvoyCounter(r.keyBuf, r.domain, l.Key, l.Policy, x.rulePolicy)
		l.Counter = slices.Clip(r.keyBuf[begin:])
	}
}

// clientAddress returns the request's first remote_address entry, or the zero value if there is none. Envoy itself
// sets these entries.
func (r *request) clientAddress() (n netip.Prefix) {
	for i := range r.descriptors {
		for _, e := range r.descriptors[i].entries {
			if string(e.Key) == "remote_address" {
				n, _ = policy.ParseNetwork(e.Value)
				return n
			}
		}
	}
	return n
}

// setCost sets the descriptor's cost, and whether it is decided separately from the others. hits is the
// request-level hits_addend.
func (x *descriptor) setCost(hits uint32) {
	x.cost = max(1, int64(hits))
	if x.hasHits {
		x.cost = int64(min(x.hits, limit.MaxUnits))
	}
	switch {
	case x.refund:
		x.apart = dispatch.Refund
	case x.force && x.hasExplicitCost():
		x.apart = dispatch.Force
		if x.limit.Shadow {
			x.apart = dispatch.ShadowForce
		}
	case x.limit.Shadow:
		x.apart = dispatch.Shadow
	case x.limit.Quota:
		x.apart = dispatch.Alone
	}
	if x.limit.Blocked && x.cost > 0 {
		x.cost = 2 // forces a denial: a Blocked limit is implemented as a limit of 1
	}
}

// hasExplicitCost reports whether Envoy sent a positive cost for the descriptor. A request-level cost of 1 does not
// count, because it is the default.
func (x *descriptor) hasExplicitCost() bool { return x.cost > 1 || (x.hasHits && x.cost > 0) }

// combineDescriptorResults assigns each limited descriptor its entry of d.Limits, and sets the overall decision in
// d.
func (r *request) combineDescriptorResults(d *answer.Decision) {
	quotas, spent, limits := 0, 0, d.Limits
	d.Allowed = true
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if !x.isLimited() {
			continue
		}
		l := &limits[0]
		x.answer, limits = l, limits[1:]
		l.Name = check.TitleOf(x.limit.Title, x.limit.Policy)
		if x.limit.Blocked {
			l.Quota, l.Remaining = 0, 0
		}
		switch {
		case x.limit.Shadow:
			l.Allowed, l.Shadow = true, true
		case x.limit.Quota:
			l.Shadow = false // unlike a shadow limit, a quota is reported to callers
			quotas++
			if !l.Allowed {
				spent++
			}
		case !l.Allowed:
			d.Allowed = false
		}
	}
	if quotas > 0 && spent == quotas {
		d.Allowed = false
	}
	d.Wait = 0
	for i := range d.Limits {
		if l := &d.Limits[i]; !d.Allowed && !l.Allowed {
			d.Wait = time.Duration(max(uint64(d.Wait), uint64(l.Wait))) // compared as unsigned, so that Never (-1) is the longest wait
		}
	}
}
