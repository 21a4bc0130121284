package dispatch

import (
	"slices"

	"github.com/stint-dev/stint/server/internal/check"
)

// mapRepeatReasonToOK replaces ReasonRepeat with ReasonOK in an allowed CHECK that this node has retried, and
// reports whether any row changed. The receipts probably come from the node's own earlier attempt, but a client
// would conclude that its ID had been used before. A denied CHECK keeps ReasonRepeat, which tells the caller which
// charges to cancel.
func mapRepeatReasonToOK(rows []check.Row) bool {
	isRepeat := func(r check.Row) bool { return r.Reason == check.ReasonRepeat }
	if check.FirstDenied(rows) >= 0 || !slices.ContainsFunc(rows, isRepeat) {
		return false
	}
	for i := range rows {
		if isRepeat(rows[i]) {
			rows[i].Reason = check.ReasonOK
		}
	}
	return true
}
