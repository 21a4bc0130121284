package engine

import (
	"github.com/stint-dev/stint/engine/policy"
)

// Rules returns the policy records that represent rules with an inline limit, sorted by name: see policy.IsRule.
// Policy, SetPolicy and DeletePolicy also accept these records.
func (tx *Tx) Rules() []*Policy { return tx.b.policies().Rules() }

// EditRules deletes the rules named in gone and then stores the rules in put, stopping at the first error. The
// changes are batched into one edit, because each edit copies and compares all policies.
func (tx *Tx) EditRules(gone []string, put []policy.Policy) (err error) {
	if len(gone)+len(put) == 0 {
		return nil
	}
	level, hasCatalog := tx.Level(), tx.ownsCatalog()
	tx.editPolicies(func(s *policy.Set) (changed bool) {
		for _, name := range gone {
			changed = s.Delete(name) || changed
		}
		for i := 0; i < len(put) && err == nil; i++ {
			switch {
			case put[i].Level() > level:
				err = ErrLevel
			case !hasCatalog:
				err = ErrCatalog
			default:
				err = s.Put(put[i])
			}
			changed = changed || err == nil
		}
		return changed
	})
	return err
}
