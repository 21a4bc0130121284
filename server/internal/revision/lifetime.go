package revision

import (
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// CheckEdits returns an error if one of the policies must not replace that of its name in set: see policy.CheckEdit. A
// retired lifetime quota counts if it may have grants, because the next policy of its name takes those over.
func CheckEdits(set *policy.Set, all ...policy.Policy) error {
	for i := range all {
		next, name := &all[i], []byte(all[i].Name)
		if old := set.Get(name); old != nil {
			if err := policy.CheckEdit(&old.Policy, next); err != nil {
				return err
			}
		}
		if old := set.Retired(name); old != nil && MayHaveGrants(old) && policy.CheckEdit(&old.Policy, next) != nil {
			return fmt.Errorf("policy %s was a lifetime quota until a revision dropped it, and another period or algorithm would end the balances that it keeps: "+
				"use another name, or delete them with POLICY DEL %s FORCE", policy.Quote(name), name)
		}
	}
	return nil
}

// MayHaveGrants reports whether it is worth counting the grants of a policy, which may be nil.
func MayHaveGrants(p *policy.Named) bool {
	return p != nil && p.Kind == limit.KindCalendar && p.Overrides > 0
}
