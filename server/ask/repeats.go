package ask

import (
	"slices"

	"github.com/stint-dev/stint/server/internal/check"
)

// mapRepeatReasonToOK changes the reason repeat to ok in the rows of an allowed CHECK that this node has sent more than once. The
// receipts are then probably those of its own earlier attempt, and clients would conclude that their ID was used before. A
// denial keeps the reason, which tells the caller what to cancel. It reports whether it has changed a row.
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
