package revision

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Files are adopted without an operator's confirmation, so the warnings that `stint apply` would have shown are
// stored with the revision.

// WarningNotice is how long the log and the status keep repeating the warnings about adopted files.
const WarningNotice = 31 * 24 * time.Hour

// Unbilled records that an edit of the nodes' policies files dropped or shortened a policy's usage history. The
// record outlives its revision, so that a later revision, which may change only rules, does not hide the warning.
type Unbilled struct {
	Policy    string    `json:"policy"`
	Revision  uint64    `json:"revision"`
	Time      time.Time `json:"time"`
	Retention int64     `json:"retention"` // the retention before the change: see policy.Policy.Retention
}

// maxUnbilled caps the Unbilled records to keep the head small. The head is decoded on every node and for every
// sidecar poll.
const maxUnbilled = 100

// Applies reports whether the warning is still relevant: its age is below WarningNotice, and the policy is still
// missing from set or still has a shorter retention.
func (u Unbilled) Applies(set *policy.Set, now time.Time) bool {
	p := set.Get([]byte(u.Policy))
	return now.Sub(u.Time) < WarningNotice && (p == nil || p.Retention() < u.Retention)
}

// updateUnbilled updates s.Unbilled for a revision that changes the policies. The effect depends on r.Source:
//   - FromFiles adds records, because no operator has reviewed the change.
//   - FromApply clears all records, because the operator has confirmed the policies.
//   - FromRollback keeps the records that are still relevant, because the rollback may not go back far enough.
func (s *State) updateUnbilled(r *Revision, before []*policy.Named, after *policy.Set) {
	if r.Source == FromApply {
		s.Unbilled = nil
		return
	}
	var all []Unbilled
	for _, old := range before {
		u := Unbilled{old.Name, r.Number, r.Time, old.Retention()}
		if r.Source == FromFiles && old.History > 0 && u.Applies(after, r.Time) {
			all = append(all, u)
		}
	}
	all = append(all, s.Unbilled...)
	all = slices.DeleteFunc(all, func(u Unbilled) bool { return !u.Applies(after, r.Time) })
	s.Unbilled = all[:min(len(all), maxUnbilled)]
}
