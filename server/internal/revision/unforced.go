package revision

import (
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// Unforced lists, in sorted order, the policies that were already billed when an earlier release stored an Envoy
// descriptor that names them and omits "force". Such descriptors charge only the costs that they allow.
//
// Unlike an empty list, nil stands for all policies: no leader of this release has seen such a descriptor yet.
type Unforced []string

// ForcesByDefault reports whether a descriptor that names the policy and omits "force" charges a denied cost.
func (r *Revision) ForcesByDefault(name []byte) bool {
	return r.Unforced != nil && !slices.ContainsFunc(r.Unforced, func(listed string) bool { return listed == string(name) })
}

// String returns the names, separated by spaces.
func (u Unforced) String() string { return strings.Join(u, " ") }

// ParseUnforced is the inverse of String for a list that is not nil. It returns nil for an invalid text.
func ParseUnforced(text string) Unforced {
	u := Unforced{}
	for name := range strings.FieldsSeq(text) {
		if len(u) == policy.MaxPolicies || policy.CheckName([]byte(name)) != nil {
			return nil
		}
		u = append(u, name)
	}
	return u
}
