package revision

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// An omitted policy came from a policies file, and a later file of the servers lacks it. Nobody confirms such a
// file, and it may be cut short, so the policy stays in force until an operator drops it.

// OmittedWarning is the log message about omitted policies.
const OmittedWarning = "the policies file omits policies, which keep deciding until POLICY DEL or stint apply drops them"

// markedNames returns the names that MarkOmitted has recorded for the file in force, sorted and separated by spaces.
func markedNames(set *policy.Set) string {
	hash, names, _ := strings.Cut(set.Attachments().Get(omittedName), " ")
	if hash != set.File().Hash { // a leader of a release without omitted policies has replaced the file
		return ""
	}
	return names
}

// omittedPolicies yields the omitted policies, sorted by name.
func omittedPolicies(set *policy.Set) iter.Seq[*policy.Named] {
	return func(yield func(*policy.Named) bool) {
		for name := range strings.FieldsSeq(markedNames(set)) {
			p := set.Get([]byte(name))
			settled := p == nil || !p.File // by POLICY DEL or POLICY SET
			if !settled && !yield(p) {
				return
			}
		}
	}
}

// Omitted returns the names of the omitted policies, sorted.
func Omitted(set *policy.Set) (names []string) {
	for p := range omittedPolicies(set) {
		names = append(names, p.Name)
	}
	return names
}

// HasOmitted reports whether set has an omitted policy.
func HasOmitted(set *policy.Set) bool {
	for range omittedPolicies(set) {
		return true
	}
	return false
}

// IsLocked reports whether only a file can change or delete p, which is a policy of set, or nil.
func IsLocked(set *policy.Set, p *policy.Named) bool {
	return p != nil && p.File && !containsName(markedNames(set), p.Name)
}

// containsName does a binary search of names, which are sorted and separated by spaces.
func containsName(names, name string) bool {
	_, found := sort.Find(len(names), func(offset int) int {
		start := strings.LastIndexByte(names[:offset], ' ') + 1
		atOffset, _, _ := strings.Cut(names[start:], " ")
		return strings.Compare(name, atOffset)
	})
	return found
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

// EncodeOmitted returns the omitted policies in the format of EncodePolicies.
func EncodeOmitted(set *policy.Set) string {
	var all []policy.Policy
	for p := range omittedPolicies(set) {
		all = append(all, p.Policy)
	}
	return EncodePolicies(all)
}

// packOmitted returns the omitted policies for the history, compressed like a document, or "" if there are none.
func packOmitted(set *policy.Set) string {
	text := EncodeOmitted(set)
	if text == "" {
		return ""
	}
	doc := Document{Files: []File{{Text: []byte(text)}}}
	if len(doc.Packed()) > maxPacked { // the omissions of many files can add up to more than an attachment holds
		return "\x00" // Unpack rejects this placeholder
	}
	return doc.Packed()
}

// OmittedAt returns the policies that a revision omitted, as they were when it was last in force, sorted by name.
// That includes those that a later revision has changed or dropped, but not those that POLICY DEL or POLICY SET has
// settled.
func OmittedAt(set *policy.Set, number, current uint64) ([]policy.Policy, error) {
	if number == current {
		return DecodePolicies(EncodeOmitted(set)), nil
	}
	packed := set.Attachments().Get(pastOmittedName(number))
	if packed == "" {
		return nil, nil
	}
	files, err := Unpack(packed)
	if err != nil {
		return nil, fmt.Errorf("the policies that revision %d omitted are too large for the history, or corrupt: choose another revision", number)
	}
	return slices.DeleteFunc(DecodePolicies(string(files[0].Text)), func(old policy.Policy) bool {
		p := cmp.Or(set.Get([]byte(old.Name)), set.Retired([]byte(old.Name)))
		return p == nil || !p.File
	}), nil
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
