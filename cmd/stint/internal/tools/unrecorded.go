package tools

import (
	"fmt"

	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/resp"
)

// reportUnrecorded prints how much usage in the exported period may be missing from the usage histories. It never
// fails the export.
func (u *usageCommand) reportUnrecorded(o *operation, progress *render.Progress) {
	args := []string{"UNRECORDED", "GET", u.Policy}
	if u.Period != nil {
		args = append(args, "PERIOD", *u.Period)
	}
	if u.Ended {
		args = append(args, "ENDED")
	}
	for _, line := range describeUnrecorded(o.callWithTimeout(args...)) {
		progress.Say("stint: %s", line)
	}
}

// describeUnrecorded returns the lines for the reply to UNRECORDED GET.
func describeUnrecorded(r resp.Reply, err error) (lines []string) {
	const fields = 8
	switch {
	case err != nil:
		return []string{"cannot read the unrecorded usage (requests that a failure mode allowed, and late settlements): " + err.Error()}
	case len(r.Items) < fields: // the policy has no history
		return nil
	}
	f := r.Items
	days := fmt.Sprintf("from %s to %s", f[0].Text, f[1].Text)
	allowed, offered, late, lateNextDay := replyInt(f[2]), replyInt(f[4]), replyInt(f[5]), replyInt(f[7])
	if allowed > 0 {
		line := fmt.Sprintf("requests that a failure mode allowed %s: %d, with %d units; the export has them only if their clients billed them afterwards", days, allowed, replyInt(f[3]))
		if offered > 0 {
			line += fmt.Sprintf("; for %d of them the client could try another node, which may have decided or counted them too", offered)
		}
		lines = append(lines, line)
	}
	if late > 0 {
		lines = append(lines, fmt.Sprintf("settlements that came too late %s: %d, with %d units; they found no receipt, so the export may have their estimates instead", days, late, replyInt(f[6])))
	}
	if lateNextDay > 0 {
		lines = append(lines, fmt.Sprintf("settlements that came too late on the day after %s: %d; their requests may belong to this export", f[1].Text, lateNextDay))
	}
	return lines
}
