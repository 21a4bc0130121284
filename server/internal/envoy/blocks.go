package envoy

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/rules"
)

// Envoy can send a limit override with a descriptor. Such a limit usually has its own counter, but operators block
// the key of the descriptor's rule. So the same command also checks the rule's key, at a cost of 0. To the store,
// this "block check" is an ordinary limit: it is routed to the key's shard, and a sidecar caches its result for
// outages.

// findRuleIgnoringOverride looks up the rule that x would match without its limit override, and sets x.withoutOverride if x
// needs a block check.
func (r *request) findRuleIgnoringOverride(x *descriptor, all *rules.Envoy) {
	plain := &descriptor{entries: slices.Clone(x.entries)}
	plain.limit = all.Find(r.domain, plain.entries)
	if plain.isLimited() {
		x.rulePolicy = plain.limit.Policy
		plain.hashed = all.HashedEntries(plain.limit, plain.entries)
	} else {
		plain.hashed = x.hashed
		plain.entries = x.entries
		plain.limit = x.limit // no rule limits x, so the block check uses the override's key without its time unit
	}
	if !plain.limit.Shadow && !x.refund {
		r.canonicalizeEntries(plain, all)
		x.withoutOverride = plain
	}
}

// buildBlockChecks returns the block checks that r.limits needs. owners[i] is the index in r.limits of the limit
// override that checks[i] belongs to.
func (r *request) buildBlockChecks(a *dispatch.Asker) (checks []dispatch.Limit, owners []int) {
	at := -1
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.isLimited() {
			at++
		}
		if x.withoutOverride == nil {
			continue
		}
		l := r.buildLimit(x.withoutOverride, r.limits[at].From)
		if x.withoutOverride.canonical != nil {
			r.useCanonicalKey(a, x.withoutOverride, &l)
		}
		if r.enforcesKey(l.Stored()) { // skip a duplicate check of the key: the store would merge the two and apply the lower limit
			continue
		}
		l.Fail = policy.FailOpen // on failure, only the limit override's failure mode should decide
		if x.apart != dispatch.Together {
			l.Apart = dispatch.Alone
		}
		checks = append(checks, l)
		owners = append(owners, at)
	}
	return checks, owners
}

// enforcesKey reports whether r.limits already enforces a limit on the stored key, which makes a block check
// unnecessary.
func (r *request) enforcesKey(key []byte) bool {
	return slices.ContainsFunc(r.limits, func(l dispatch.Limit) bool {
		return (l.Apart == dispatch.Together || l.Apart == dispatch.Force) && bytes.Equal(l.Stored(), key)
	})
}

// enforceWithBlockChecks decides r.limits, and denies limit overrides whose caller is blocked or banned. It returns
// one result for each limit, or none if the request failed. cause says why a limit was not decided.
func (h *Handler) enforceWithBlockChecks(r *request) (answers []answer.Limit, cause error) {
	checks, owners := r.buildBlockChecks(h.Asker)
	d, _, cause := h.Asker.Enforce(append(slices.Clip(r.limits), checks...))
	h.Asker.Audit(h.Log, r.limits, &d)
	if len(d.Limits) == 0 {
		return nil, cause
	}
	answers = d.Limits[:len(r.limits)]
	inDebt := false
	for i, found := range d.Limits[len(r.limits):] {
		if check.Reason(found.Reason).IsBlockOrBan() {
			l := &answers[owners[i]]
			l.Allowed = false
			l.Remaining = 0
			l.Reason = found.Reason
			l.Wait = found.Wait
			l.Reset = found.Reset
		} else if !found.Allowed && checks[i].Apart == dispatch.Together {
			inDebt = true
		}
	}
	if inDebt {
		return h.retryWithoutBlockChecks(r, answers, cause)
	}
	return answers, cause
}

// retryWithoutBlockChecks decides the all-or-nothing limits again, provided that a block check was the only one to
// deny. Even at a cost of 0, a block check denies when the key is over its rule's limit. Such a denial must not
// count, because Envoy's limit override replaces the rule's limit.
func (h *Handler) retryWithoutBlockChecks(r *request, answers []answer.Limit, cause error) ([]answer.Limit, error) {
	var together []dispatch.Limit
	var indexes []int
	for i, l := range r.limits {
		if l.Apart != dispatch.Together {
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
