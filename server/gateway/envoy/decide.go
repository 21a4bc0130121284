package envoy

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/wiring"
	"github.com/stint-dev/stint/server/rules"
)

// decide answers the descriptors of a request, and returns the decision on it.
//
// Limits are decided together: if one refuses, nothing is taken from the others. Limits in shadow or quota
// mode are decided separately, because they refuse nothing by themselves. So are descriptors for which Envoy
// names hits, unless the rule says otherwise. Envoy may send those after the response, when it is too late to
// refuse, and such a request looks like any other.
func (h *Handler) decide(r *request) (d answer.Decision, err error) {
	if len(r.domain) == 0 || len(r.descriptors) == 0 {
		return d, fail(invalidArgument, "the request has no domain or no descriptors")
	}
	if err := h.find(r); err != nil {
		return d, err
	}
	limits := make([]ask.Limit, 0, len(r.descriptors))
	for i := range r.descriptors {
		if x := &r.descriptors[i]; x.limited() {
			x.setCost(r.hits)
			limits = append(limits, ask.Limit{Policy: x.limit.Policy, Key: appendKey(nil, r.domain, x.entries), Cost: x.cost, Apart: x.apart})
		}
	}
	if len(limits) > maxLimits {
		return d, errManyLimits
	}
	if len(limits) > 0 {
		d, err = h.Asker.Limits(limits)
		h.Asker.Audit(h.Log, limits, &d)
		if err != nil {
			return d, h.failed(err)
		}
	}
	r.settle(&d)
	return d, nil
}

// failed turns an error of the server into one of gRPC. Envoy then does what its failure_mode_deny says.
func (h *Handler) failed(err error) error {
	var wrong *ask.Error
	if !errors.As(err, &wrong) || wrong.Down {
		return fail(unavailable, "%v", err)
	}
	h.warn("Envoy asks for a limit that cannot be decided on; it lets such requests pass, unless failure_mode_deny is set", "error", err)
	return fail(failedPrecondition, "%v", err)
}

// find sets the limit of each descriptor that has one.
func (h *Handler) find(r *request) (err error) {
	all := h.Rules.Rules()
	if !all.Has(r.domain) {
		h.Asker.Wiring.Report(h.Log, wiring.EnvoyUnknownDomain, "domain", wiring.Clip(r.domain))
		return nil
	}
	var replaced []string
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.override == nil {
			x.limit = all.Find(r.domain, x.entries)
		} else if x.limit, err = x.override.limit(x.entries); err != nil {
			return err
		}
		if x.limit != nil {
			replaced = append(replaced, x.limit.Replaces...)
		}
	}
	for i := range r.descriptors {
		if x := &r.descriptors[i]; x.limit != nil && slices.Contains(replaced, x.limit.Name) {
			x.limit = nil
		}
	}
	return nil
}

// limit returns the limit that the request brings, which replaces that of the rules.
func (o *override) limit(entries []rules.EnvoyEntry) (*rules.EnvoyLimit, error) {
	const most = uint64(limit.MaxPeriod)
	if o.unit < 1 || o.unit > uint64(len(rules.EnvoyUnits)) {
		return nil, fail(invalidArgument, "the limit of a descriptor has no unit that is known")
	}
	unit := rules.EnvoyUnits[o.unit-1].Length
	times := uint64(max(1, uint32(o.multiplier)))
	if times > most/uint64(unit) {
		return nil, fail(invalidArgument, "the limit of a descriptor is for more than 73 years")
	}
	keys := make([]string, len(entries))
	for i := range entries {
		keys[i] = string(entries[i].Key)
	}
	l := &rules.EnvoyLimit{Title: strings.Join(keys, ".")}
	l.FixedWindow(o.requests, unit*time.Duration(times))
	return l, nil
}

// limited reports whether there is anything to decide.
func (x *descriptor) limited() bool { return x.limit != nil && !x.limit.Unlimited }

// setCost sets what the descriptor takes, and whether it is decided with the others. hits are those of the
// request.
func (x *descriptor) setCost(hits uint32) {
	x.cost = max(1, int64(hits))
	if x.own {
		x.cost = int64(min(x.hits, limit.MaxUnits))
	}
	switch {
	case x.refund:
		x.apart = ask.Refund
	case x.own && x.cost > 0 && x.limit.Force:
		x.apart = ask.Force
	case x.limit.Shadow:
		x.apart = ask.Shadow
	case x.limit.Quota:
		x.apart = ask.Alone
	}
	if x.limit.Blocked && x.cost > 0 {
		x.cost = 2 // its policy allows 1
	}
}

// settle gives each descriptor its part of the answer, and makes d the decision on the whole request.
func (r *request) settle(d *answer.Decision) {
	quotas, spent, limits := 0, 0, d.Limits
	d.Allowed = true
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if !x.limited() {
			continue
		}
		l := &limits[0]
		x.answer, limits = l, limits[1:]
		l.Name = x.limit.Title
		if x.limit.Blocked {
			l.Quota, l.Remaining = 0, 0
		}
		if x.apart == ask.Force && l.Remaining < 0 {
			l.Allowed, l.Wait, l.Reason = false, l.Reset, "quota"
			if x.cost > l.Quota {
				l.Wait = answer.Never
			}
		}
		switch {
		case x.limit.Shadow:
			l.Allowed, l.Shadow = true, true
		case x.limit.Quota:
			l.Shadow = false // callers hear about it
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
			d.Wait = time.Duration(max(uint64(d.Wait), uint64(l.Wait))) // Never, which is −1, is the longest
		}
	}
}

// maxKey is the longest part of a descriptor that a key shows, bytes.
const maxKey = 256

// appendKey writes a descriptor as a key: shop,plan=gold,user=7. Of a long one it keeps the beginning and
// adds a hash. Such a key is longer than any other, so each descriptor has its own key.
func appendKey(b, domain []byte, entries []rules.EnvoyEntry) []byte {
	b = appendPart(b, domain)
	for i := range entries {
		b = appendPart(append(b, ','), entries[i].Key)
		b = appendPart(append(b, '='), entries[i].Value)
	}
	if len(b) > maxKey {
		hash := sha256.Sum256(b)
		b = hex.AppendEncode(append(b[:maxKey], '#'), hash[:])
	}
	return b
}

// appendPart escapes the characters that separate parts.
func appendPart(b, part []byte) []byte {
	for _, c := range part {
		switch c {
		case ',', '=', '%':
			b = append(b, '%', "0123456789ABCDEF"[c>>4], "0123456789ABCDEF"[c&15])
		default:
			b = append(b, c)
		}
	}
	return b
}
