package revision

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Files are adopted without an operator's confirmation, so the warnings that `stint apply` would have shown are
// stored with the revision. Earlier releases ignore these fields.

// WarningNotice is how long the log and the status keep repeating the warnings about adopted files.
const WarningNotice = 31 * 24 * time.Hour

// Unbilled records that adopted files dropped or shortened a policy's usage history. The record outlives its
// revision, so that a later revision, which may change only rules, does not hide the warning.
type Unbilled struct {
	Policy    string    `json:"policy"`
	Revision  uint64    `json:"revision"`
	Time      time.Time `json:"time"`
	Retention int64     `json:"retention"` // the retention before the change: see policy.Policy.Retention
}

// maxUnbilled caps the Unbilled records to keep the head small. The head is decoded on every node and for every
// sidecar poll.
const maxUnbilled = 100

// Applies reports whether the warning is still relevant: it is newer than WarningNotice, and set has not restored
// the policy's retention.
func (u Unbilled) Applies(set *policy.Set, now time.Time) bool {
	p := set.Get([]byte(u.Policy))
	return now.Sub(u.Time) < WarningNotice && (p == nil || p.Retention() < u.Retention)
}

// updateUnbilled updates s.Unbilled for the revision r, which changed the policies from before to after. Only an
// adoption adds records, because an operator has already seen the effects of an apply or rollback. An apply
// confirms the policies and clears all records. A rollback keeps the records that still apply, because it may not
// have gone back far enough.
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
