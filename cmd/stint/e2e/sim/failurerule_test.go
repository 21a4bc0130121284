//go:build unix

package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// This file judges the requests of mixed_test.go by the failure rule.

// shareLife is how long a running node keeps a local share at least: an outage ends after a second without a failure.
const shareLife = time.Second

func (r *request) hasLimitIn(mode string) bool {
	return slices.ContainsFunc(r.keys, func(k key) bool { return k.fail == mode })
}

// isUnanswered reports whether the node was unreachable or too slow. The rule cannot help such a caller.
func (r *request) isUnanswered() bool { return r.err != nil && !r.errorReply }

// runs reports whether a caller that fails open runs the request on the word of a node that is bound by the rule.
func (r *request) runs() bool {
	failsOpen := r.errorReply && r.via.failsOpen && !r.excluded
	return r.cost > 0 && !r.uninformed && (r.allowed || failsOpen)
}

// judgeFailureRule judges the response for a key of mixedPolicies.
func (h *history) judgeFailureRule(k key, r *request) (broken invariant, why string) {
	switch {
	case r.final:
		return h.judgeUnitsRun(k, r)
	case r.uninformed, r.isUnanswered():
		return "", ""
	case r.err != nil:
		return h.judgeErrorReply(r)
	}
	return judgeRow(k, r)
}

// judgeErrorReply finds the errors that no state of the shards explains. judgeUnitsRun finds the others.
func (h *history) judgeErrorReply(r *request) (broken invariant, why string) {
	switch {
	case r.excluded:
	case !r.via.failsOpen && r.effect == harness.Unknown: // a denied LIMITALL would promise that nothing was charged
	case !r.hasLimitIn("error"):
		return wrongMode, "no limit is in mode error"
	case r.hasLimitIn("closed") && !h.plan.sharded():
		return failedOpen, "both limits have one store, so mode closed must deny"
	case r.hasLimitIn("closed") && r.via.failsOpen && r.effect == harness.NotApplied:
		return failedOpen, "the limit in mode closed has neither denied nor been charged"
	}
	return "", ""
}

// judgeRow checks that a limit follows its own mode, and that the request follows its limits.
func judgeRow(k key, r *request) (broken invariant, why string) {
	w := r.row(k)
	withoutShare := k.fail == "local" && w.reason == "closed" && (r.effect == harness.Unknown || r.excluded)
	sentAway := k.fail == "open" && w.reason == "error" && r.excluded
	mayDeny := func(w row) bool { return !slices.Contains([]string{"ok", "repeat", "open", "error"}, w.reason) }
	switch {
	case w.failed() && w.reason != k.fail && !withoutShare && !sentAway:
		return wrongMode, fmt.Sprintf("mode %s has answered", w.reason)
	case r.allowed && (w.reason == "closed" || w.reason == "error"):
		return wrongMode, fmt.Sprintf("mode %s has allowed", w.reason)
	case !r.allowed && !slices.ContainsFunc(r.rows, mayDeny):
		return misjudged, "no limit denies"
	}
	return "", ""
}

// judgeUnitsRun compares what a caller that fails open has run with the final count, which is within the limit. Under
// mode closed the store must have been charged for all of it. Mode local adds the shares of one outage.
func (h *history) judgeUnitsRun(k key, final *request) (broken invariant, why string) {
	count, told := final.count(k)
	if !told || (k.fail != "closed" && k.fail != "local") {
		return "", ""
	}
	ran := slices.DeleteFunc(slices.Clone(h.requests[k]), func(r *request) bool { return !r.runs() })
	for _, first := range ran {
		until, shares := never, int64(0)
		if k.fail == "local" {
			until, shares = first.begin+shareLife, k.limit
			if isSidecar(first.node) { // the two sidecars divide the limit, and so do the nodes behind them
				shares += k.limit / 2
			}
		}
		var units int64
		for _, r := range ran {
			sameShares := k.fail == "closed" || !r.interrupted
			if r.begin >= first.begin && r.end < until && sameShares {
				units += r.cost
			}
		}
		if units > count+shares {
			return failedOpen, fmt.Sprintf("%d units have run, but the count is %d and local shares allow %d", units, count, shares)
		}
	}
	return "", ""
}
