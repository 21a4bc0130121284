package revision

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// An omitted policy came from a policies file, and a later file of the servers lacks it. Nobody confirms such a
// file, and it may be cut short, so the policy stays in force until an operator drops it.

// OmittedWarning is the log message about omitted policies.
const OmittedWarning = "the policies file omits policies, which keep deciding until POLICY DEL or stint apply drops them"

// Omitted returns the names of the omitted policies, sorted.
func Omitted(set *policy.Set) []string {
	hash, names, _ := strings.Cut(set.Attachments().Get(omittedName), " ")
	if hash != set.File().Hash { // a leader of a release without omitted policies has replaced the file
		return nil
	}
	return slices.DeleteFunc(strings.Fields(names), func(name string) bool {
		p := set.Get([]byte(name))
		return p == nil || !p.File // POLICY DEL or POLICY SET has settled it
	})
}

// IsLocked reports whether only a file can change or delete p, which is a policy of set, or nil.
func IsLocked(set *policy.Set, p *policy.Named) bool {
	return p != nil && p.File && !slices.Contains(Omitted(set), p.Name)
}

// OmittedBy returns the policies of set that came from a file, and that are not among those of the next file.
func OmittedBy(set *policy.Set, next []policy.Policy) (omitted []policy.Policy) {
	listed := make(map[string]bool, len(next))
	for i := range next {
		listed[next[i].Name] = true
	}
	for _, p := range set.List() {
		if p.File && !listed[p.Name] {
			omitted = append(omitted, p.Policy)
		}
	}
	return omitted
}

// MarkOmitted records which policies the file that was just installed in set omits. They must be sorted by name.
func MarkOmitted(set *policy.Set, omitted []policy.Policy) {
	if len(omitted) == 0 {
		set.Attach(omittedName, "")
		return
	}
	words := []string{set.File().Hash}
	for i := range omitted {
		words = append(words, omitted[i].Name)
	}
	set.Attach(omittedName, strings.Join(words, " "))
}

// OmittedAt returns the policies that a revision omitted when it was last in force, sorted by name. That includes
// those that a later revision has dropped, but not those that POLICY DEL or POLICY SET has settled.
func OmittedAt(set *policy.Set, number, current uint64) (omitted []policy.Policy) {
	names := strings.Fields(set.Attachments().Get(pastOmittedName(number)))
	if number == current {
		names = Omitted(set)
	}
	for _, name := range names {
		p := set.Get([]byte(name))
		if p == nil {
			p = set.Retired([]byte(name))
		}
		if p != nil && p.File {
			omitted = append(omitted, p.Policy)
		}
	}
	return omitted
}

// explainTooMany adds the way out to policy.ErrPolicies, if omitted policies count towards the limit.
func explainTooMany(err error, omitted []policy.Policy) error {
	if len(omitted) == 0 {
		return err
	}
	return fmt.Errorf("%w, including the %d that the file omits: drop those with stint apply", err, len(omitted))
}

func pastOmittedName(revision uint64) string {
	return pastOmittedPrefix + strconv.FormatUint(revision, 10)
}
