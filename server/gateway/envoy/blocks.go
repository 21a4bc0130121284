package envoy

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/rules"
)

// A limit that Envoy sends mostly has a counter of its own, while operators block the key of the descriptor's rule. So the
// same command also checks that key, at a cost of 0. This block check is an ordinary limit to the store: it reaches the
// key's shard, a sidecar remembers its answer for an outage, and older nodes decide it.

// findRuleIgnoringOverride looks up a descriptor that has a sent limit as if it had none.
func (r *request) findRuleIgnoringOverride(x *descriptor, all *rules.Envoy) {
	plain := &descriptor{entries: slices.Clone(x.entries)}
	plain.limit = all.Find(r.domain, plain.entries)
	if plain.isLimited() {
		x.inFile = plain.limit.Policy
	} else {
		plain.entries = x.entries
		plain.limit = x.limit // its key is then that of the sent limit, without the unit
	}
	if !plain.limit.Shadow && !x.refund {
		r.canonicalizeEntries(plain, all)
		x.plain = plain
	}
}

// buildBlockChecks returns the block checks that r.asked needs, and for each the index of its sent limit there.
func (r *request) buildBlockChecks(a *ask.Asker) (checks []ask.Limit, owners []int) {
	at := -1
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.isLimited() {
			at++
		}
		if x.plain == nil {
			continue
		}
		l := x.plain.buildLimit(r.domain, r.asked[at].From)
		if x.plain.canonical != nil {
			x.plain.useCanonicalKey(a, &l, r.domain)
		}
		if r.enforcesKey(l.Stored()) { // the store would merge the two, under the lower limit
			continue
		}
		l.Fail = policy.FailOpen // the failure mode of the sent limit decides
		if x.apart != ask.Together {
			l.Apart = ask.Alone
		}
		checks = append(checks, l)
		owners = append(owners, at)
	}
	return checks, owners
}

// enforcesKey reports whether a block of a stored key denies the request without a block check.
func (r *request) enforcesKey(key []byte) bool {
	return slices.ContainsFunc(r.asked, func(l ask.Limit) bool {
		return (l.Apart == ask.Together || l.Apart == ask.Force) && bytes.Equal(l.Stored(), key)
	})
}

// enforceWithBlockChecks decides r.asked, and denies the sent limits of callers who are blocked or banned. It returns an
// answer for each limit, or none if the request has failed. cause says why a limit was not decided.
func (h *Handler) enforceWithBlockChecks(r *request) (answers []answer.Limit, cause error) {
	checks, owners := r.buildBlockChecks(h.Asker)
	d, _, cause := h.Asker.Enforce(append(slices.Clip(r.asked), checks...))
	h.Asker.Audit(h.Log, r.asked, &d)
	if len(d.Limits) == 0 {
		return nil, cause
	}
	answers = d.Limits[:len(r.asked)]
	inDebt := false
	for i, found := range d.Limits[len(r.asked):] {
		if check.Reason(found.Reason).IsBlockOrBan() {
			l := &answers[owners[i]]
			l.Allowed = false
			l.Remaining = 0
			l.Reason = found.Reason
			l.Wait = found.Wait
			l.Reset = found.Reset
		} else if !found.Allowed && checks[i].Apart == ask.Together {
			inDebt = true
		}
	}
	if inDebt {
		return h.retryWithoutBlockChecks(r, answers, cause)
	}
	return answers, cause
}

// retryWithoutBlockChecks decides the limits that are all or nothing again, if only a block check has kept them from being
// charged. A key that is over its rule's limit denies even a cost of 0, but the sent limit replaces that limit.
func (h *Handler) retryWithoutBlockChecks(r *request, answers []answer.Limit, cause error) ([]answer.Limit, error) {
	var together []ask.Limit
	var indexes []int
	for i, l := range r.asked {
		if l.Apart != ask.Together {
			continue
		}
		if !answers[i].Allowed {
			return answers, cause
		}
		together = append(together, l)
		indexes = append(indexes, i)
	}
	d, _, err := h.Asker.Enforce(together)
	if err != nil {
		cause = err
	}
	if len(d.Limits) == 0 {
		return nil, cause
	}
	for n, i := range indexes {
		answers[i] = d.Limits[n]
	}
	return answers, cause
}
