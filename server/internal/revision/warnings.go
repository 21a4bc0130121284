package revision

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Nobody confirms a file, so what `stint apply` would have asked about is stored with the revision. Earlier releases
// ignore these fields.

// WarningNotice is for how long the log and the status repeat the warnings of adopted files.
const WarningNotice = 31 * 24 * time.Hour

// Unbilled is a policy whose usage history adopted files have dropped or shortened. It outlasts their revision, so that a
// later one, perhaps only of rules, does not hide it.
type Unbilled struct {
	Policy    string    `json:"policy"`
	Revision  uint64    `json:"revision"`
	Time      time.Time `json:"time"`
	Retention int64     `json:"retention"` // that it had before: see policy.Policy.Retention
}

// maxUnbilled bounds the head, which every node and every poll of a sidecar decodes.
const maxUnbilled = 100

// Applies reports whether the edit is recent, and the policies in force have not undone it.
func (u Unbilled) Applies(set *policy.Set, now time.Time) bool {
	p := set.Get([]byte(u.Policy))
	return now.Sub(u.Time) < WarningNotice && (p == nil || p.Retention() < u.Retention)
}

// updateUnbilled follows a revision that has changed the policies from before to after. Only an adoption adds any, because
// an operator has seen what the others do. An apply confirms the policies, but a rollback may not have gone back far enough.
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
