package drift

import (
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// unbilledProblemPeriod is how long a finding about a dropped or shortened usage history counts as a problem. After
// that the finding is informational, because the edit may be deliberate.
const unbilledProblemPeriod = 24 * time.Hour

// checkAdoptionWarnings adds findings for the warnings about file edits that took effect without an operator's
// confirmation. set may be nil.
func (c *checker) checkAdoptionWarnings(set *policy.Set) {
	if set != nil {
		c.checkLostUsageHistory(set)
		c.checkOmittedPolicies(set)
	}
	r := &c.State.Current
	if len(r.Warnings) == 0 || c.Now.Sub(r.Time) >= revision.WarningNotice {
		return
	}
	c.Findings = append(c.Findings, Finding{
		Cause: Unconfirmed, Self: true, Count: len(r.Warnings), Detail: Excerpt(r.Warnings[0]),
		Title: fmt.Sprintf("The files of revision %d have warnings", r.Number),
		Text:  "files are adopted without confirmation, so review the warnings with stint config show",
	})
}

func (c *checker) checkOmittedPolicies(set *policy.Set) {
	names := revision.Omitted(set)
	if len(names) == 0 {
		return
	}
	c.Findings = append(c.Findings, Finding{
		Cause: Omitted, Option: string(revision.Policies), Self: true, Count: len(names),
		Title: "The policies file omits policies that keep deciding",
		Text:  "put " + formatNameList(names, len(names)) + " back into the file. To drop a policy instead, run stint apply with the file. POLICY DEL also deletes its overrides and blocks for good",
	})
}

func (c *checker) checkLostUsageHistory(set *policy.Set) {
	f := Finding{Cause: Unbilled, Self: true, Title: "Adopted files have dropped or shortened a usage history"}
	var names, seen []string
	for _, u := range c.State.Unbilled {
		if !u.Applies(set, c.Now) || slices.Contains(seen, u.Policy) {
			continue
		}
		seen = append(seen, u.Policy)
		names = append(names, fmt.Sprintf("%s (revision %d)", Excerpt(u.Policy), u.Revision))
		f.Problem = f.Problem || c.Now.Sub(u.Time) < unbilledProblemPeriod
	}
	f.Count = len(names)
	if f.Count == 0 {
		return
	}
	f.Text = "usage of " + formatNameList(names, f.Count) + " can no longer be exported as before. " +
		"If that is a mistake, correct the files or run stint config rollback now, before usage is lost"
	if f.Problem {
		f.Text += ". Otherwise this finding stops counting as a problem after 24 hours, or once you confirm the policies file with stint apply"
	}
	c.Findings = append(c.Findings, f)
}
