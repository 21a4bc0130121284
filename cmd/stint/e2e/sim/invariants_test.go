//go:build unix

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// invariant names a way in which the system can be wrong.
type invariant string

const (
	lost        invariant = "an acknowledged unit is lost"
	doubled     invariant = "a unit is counted that nobody was charged"
	misbilled   invariant = "the usage of requests with IDs is not the sum of their settled costs"
	forgotten   invariant = "a receipt is lost"
	offModel    invariant = "a customer's tiers, overrides and grants do not follow the model"
	exceeded    invariant = "a limit is exceeded without a failure mode"
	unblocked   invariant = "a blocked key passes without a failure mode"
	misjudged   invariant = "a request is denied without a cause"
	failedOpen  invariant = "a caller that fails open gets past a limit in mode closed or local"
	wrongMode   invariant = "a limit does not follow its own failure mode"
	silent      invariant = "a failure mode allows, and the node does not show it"
	needless    invariant = "a request is not decided although nothing has failed"
	mistimed    invariant = "an absolute time does not follow the wall clock"
	outsider    invariant = "a node that was removed allows a request"
	diverged    invariant = "healthy nodes have different states"
	backwards   invariant = "the time of a key runs backwards"
	unexpected  invariant = "a valid request gets an error that is no outage"
	outdated    invariant = "an edit of a limit is lost"
	stuck       invariant = "service does not resume"
	orphaned    invariant = "a request meets a rule without the policy of its revision"
	unconfirmed invariant = "a policy is gone that no operator has dropped"
	unedited    invariant = "a revision appears without an edit"
	gap         invariant = "the history lacks a revision"
	late        invariant = "files that most voters have loaded are not in force in time"
	keptDown    invariant = "an invalid file keeps a node down that has a stored revision"

	uncommitted invariant = "a node applies an entry that is not committed"
	stopped     invariant = "a node with a sound disk stops"
	unexplained invariant = "a node does not decide, and does not say why"
	quorumStuck invariant = "a well-connected quorum does not decide, or does not catch up"

	wrongInvoice invariant = "an export that passes differs from what the applications have done"
	falseGap     invariant = "an export fails, or a gap is stored, although nothing was lost"
	crowdedOut   invariant = "a customer with a history gets no room"
	failedWork   invariant = "an outage fails work that is done"
	misnamed     invariant = "the client's callback names a cost that was not incurred"
	unreported   invariant = "an export misreports the usage that it lacks"
)

type violation struct {
	invariant invariant
	detail    string
}

func (v violation) String() string { return string(v.invariant) + ": " + v.detail }

// loanLife is how long a borrower may spend after a block: three horizons, and four round trips on a slow network.
const loanLife = 3*time.Second + 4*time.Second

// noticeRemoval is how long a node that is in contact may take to learn that it was removed.
const noticeRemoval = 500 * time.Millisecond

// check returns the violations, at most one for each key. Nothing may add to the history meanwhile.
func (h *history) check() []violation {
	for _, k := range h.keys() {
		for i, r := range h.requests[k] {
			if broken, why := h.judge(k, r); broken != "" {
				var before strings.Builder
				for _, earlier := range h.requests[k][max(0, i-12):i] {
					fmt.Fprintf(&before, "\n\t%v", earlier)
				}
				h.violate(broken, "%v: %s, at\n\t%v\nafter%s", k, why, r, &before)
				break
			}
		}
	}
	h.checkRevisions()
	return h.violations
}

func (r *request) row(k key) row { return r.rows[slices.Index(r.keys, k)] }

// charge returns the units that a request has certainly taken from a key, and those that it may have.
func (h *history) charge(k key, r *request) (certain, possible int64) {
	switch {
	case r.effect == harness.Unknown:
		return 0, r.cost
	case r.err != nil, r.row(k).failed():
		return 0, 0
	case r.allowed:
		return r.cost, r.cost
	case slices.ContainsFunc(r.keys, func(k key) bool {
		return r.row(k).reason == "blocked" && h.blocks[k] != nil && h.blocks[k].lifted < r.end
	}):
		return 0, r.cost // a node that has lost the reply denies by a block that may have been lifted
	case h.plan.sharded() && len(r.keys) > 1: // it may have lost a race after it had charged the first shard
		return 0, r.cost
	}
	return 0, 0
}

// count returns the key's count after a request, if the response tells it. Borrowers only estimate it.
func (r *request) count(k key) (n int64, told bool) {
	if r.err != nil || (len(r.keys) > 1 && !r.allowed) || (k.policy.name == hot && !r.final) {
		return 0, false
	}
	w := r.row(k)
	return w.limit - w.remaining, w.limit > 0 && !w.failed() && w.reason != "blocked"
}

// limitAt returns the highest limit that an operator had begun to give a key at a time, and the highest of those
// that are certain.
func (h *history) limitAt(k key, at time.Duration) (limit, certain int64) {
	limit, certain = k.limit, k.limit
	for _, p := range slices.Concat(h.permits[k.policy.name], h.permits[k.String()]) {
		if p.at <= at {
			limit = max(limit, p.limit)
		}
		if p.at <= at && p.certain {
			certain = max(certain, p.limit)
		}
	}
	return limit, certain
}

// judge compares the response for one key with the requests that had ended before it began, and with those that had
// begun when it ended. For a counter that only grows, these bounds are nearly all of linearizability.
func (h *history) judge(k key, r *request) (broken invariant, why string) {
	if k.isMixed() {
		broken, why = h.judgeFailureRule(k, r)
		if broken != "" {
			return broken, why
		}
	}
	switch gone := h.removals[r.node]; {
	case r.err != nil && r.effect == harness.Decided:
		return unexpected, r.err.Error()
	case r.unexplained != "":
		return silent, r.unexplained
	case h.plan.calm && gone != nil && r.allowed && !r.via.roams && r.begin > gone.acknowledged+noticeRemoval && r.end < gone.lifted:
		return outsider, fmt.Sprintf("it was removed at %v", gone.acknowledged)
	case h.calmAt(r.end) && !r.decided() && !r.ambiguous:
		return needless, "the plan has no fault"
	case r.err != nil || r.row(k).failed():
		return "", ""
	}
	own, _ := h.charge(k, r)
	asOf := h.asOf(k, r)
	var granted, least, most int64
	for _, other := range h.requests[k] {
		certain, possible := h.charge(k, other)
		if other.begin <= r.end {
			most += possible
		}
		if other.end <= r.end {
			granted += certain
		}
		if other.end < asOf {
			least += certain
			if w := r.row(k); k.algorithm == "fixed-window" && certain > 0 && other.row(k).reset > 0 && w.reset > other.row(k).reset {
				return backwards, fmt.Sprintf("its window ended in %v at %v", other.row(k).reset, other.end)
			}
		}
	}
	least = max(least, h.highestSeen(k, asOf)) + own

	w, b, grace := r.row(k), h.blocks[k], time.Duration(0)
	if k.policy.name == hot {
		grace = loanLife
	}
	count, told := r.count(k)
	limit, certain := h.limitAt(k, r.end)
	overdrawn := w.remaining == 0 && w.limit < limit // under a limit that was lowered, the count may be higher than it says
	switch {
	case granted > limit || w.limit > limit:
		return exceeded, fmt.Sprintf("%d units are granted at a limit of %d", granted, limit)
	case r.allowed && b != nil && r.begin > b.acknowledged+grace && r.end < b.lifted:
		return unblocked, fmt.Sprintf("it was blocked at %v", b.acknowledged)
	case r.final && told && w.limit < certain:
		return outdated, fmt.Sprintf("the limit should be %d", certain)
	case told && !r.allowed && w.limit < h.raisedBefore(k, asOf):
		return misjudged, fmt.Sprintf("its limit was raised at %v", h.raises[k])
	case w.reason == "blocked" && (b == nil || r.end < b.sent):
		return misjudged, "nobody has blocked it"
	case told && count < least && !overdrawn:
		return lost, fmt.Sprintf("the count is %d, and must be at least %d", count, least)
	case told && count > most && k.policy.name != hot: // a loan that is not returned counts as used
		return doubled, fmt.Sprintf("the count is %d, and can be at most %d", count, most)
	case told && !r.allowed && max(r.cost, 1) <= w.remaining:
		return misjudged, "it fits"
	}
	return "", ""
}

// highestSeen returns the highest count of a key that a response had told before a time.
func (h *history) highestSeen(k key, before time.Duration) (highest int64) {
	for _, r := range h.requests[k] {
		if n, told := r.count(k); told && r.end < before && k.policy.name != hot { // returned loans lower the count
			highest = max(highest, n)
		}
	}
	return highest
}
