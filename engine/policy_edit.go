package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/policy"
)

// MaxPolicies is the largest number of policies in a keyspace.
const MaxPolicies = policy.MaxPolicies

// ErrPolicies is returned when an edit would exceed MaxPolicies. Nothing was changed.
var ErrPolicies = policy.ErrPolicies

// Policy is an immutable limit definition: either a named policy stored in a keyspace, or an inline policy from
// NewPolicy.
type Policy = policy.Named

// PolicyFile identifies the file from which the file-managed policies (Policy.File) were loaded.
type PolicyFile = policy.File

// NewPolicy returns an unnamed policy, as for a limit given inline in a command. p must have passed Check.
// Statistics group unnamed policies under the name of their algorithm.
func NewPolicy(p policy.Policy) Policy { return policy.Inline(p) }

// editPolicies calls change on a copy of the policies, and installs the copy if change returns true.
func (ks *Keyspace) editPolicies(change func(c *policy.Set) bool) {
	ks.editing.Lock()
	defer ks.editing.Unlock()
	if next := ks.policies.Load().Edit(); change(next) {
		ks.setPolicies(next)
	}
}

// setPolicies replaces the policies.
func (ks *Keyspace) setPolicies(next *policy.Set) {
	old := ks.policies.Load()
	entry := ks.policyJournalEntry(old, next)
	ks.lockAll()
	if entry != nil {
		ks.appendToJournal(entry) // journal before publishing, because policies are read without a lock
	}
	ks.setPoliciesLocked(next)
	ks.unlockAll()
	ks.startReapingOrphans(old, next)
}

// setPoliciesLocked publishes next. Unlike setPolicies, it neither journals the change nor frees orphaned records.
// The caller has locked all stripes.
func (ks *Keyspace) setPoliciesLocked(next *policy.Set) {
	fresh := next.Finish()
	for i := range ks.stripes {
		st := &ks.stripes[i]
		for _, slot := range fresh {
			if int(slot) < len(st.counts) {
				// A new policy is reusing this statistics slot. Move the old counts to st.deletedCounts to preserve
				// the overall total.
				st.deletedCounts.Add(&st.counts[slot])
				st.counts[slot] = PolicyCounts{}
			}
		}
	}
	ks.policies.Store(next)
	close(*ks.changed.Swap(new(make(chan struct{}))))
}

// Policy returns the policy with that name, or nil.
func (tx *Tx) Policy(name []byte) *Policy { return tx.b.policies().Get(name) }

// Policies returns the policies, sorted by name. It omits the records that represent rules: see Rules.
func (tx *Tx) Policies() []*Policy {
	return slices.DeleteFunc(tx.b.policies().List(), func(p *Policy) bool { return policy.IsRule(p.Name) })
}

// PolicyFile returns the file that was applied last.
func (tx *Tx) PolicyFile() PolicyFile { return tx.b.policies().File() }

// SetPolicy stores p, replacing any policy of the same name. p must have a name and have passed Check. The policy
// takes effect at once. Keys are converted at their next decision. Errors: ErrPolicies, ErrLevel, ErrCatalog, and
// any error from policy.CheckEdit.
func (tx *Tx) SetPolicy(p policy.Policy) (err error) {
	if err := tx.checkCatalogLevel(p.Level()); err != nil {
		return err
	}
	if !tx.ownsCatalog() {
		return ErrCatalog
	}
	tx.editPolicies(func(s *policy.Set) bool {
		err = checkPolicyEdits(s, p)
		if err == nil {
			err = s.Put(p)
		}
		return err == nil
	})
	return err
}

// checkPolicyEdits calls policy.CheckEdit for each of the given policies that already exists in s.
func checkPolicyEdits(s *policy.Set, all ...policy.Policy) error {
	for i := range all {
		old := s.Get([]byte(all[i].Name))
		if old == nil {
			continue
		}
		if err := policy.CheckEdit(&old.Policy, &all[i]); err != nil {
			return err
		}
	}
	return nil
}

// DeletePolicy deletes a policy and reports whether there was one. Its keys stay until they expire.
func (tx *Tx) DeletePolicy(name []byte) (found bool) {
	tx.editPolicies(func(s *policy.Set) bool { found = s.Delete(string(name)); return found })
	return found
}

// ApplyPolicies atomically replaces all file-managed policies: see policy.Set.Apply.
func (tx *Tx) ApplyPolicies(all []policy.Policy, from PolicyFile) (applied bool, err error) {
	for i := range all {
		if all[i].Level() > tx.Level() {
			return false, ErrLevel
		}
	}
	tx.editPolicies(func(s *policy.Set) bool {
		err = checkPolicyEdits(s, all...)
		if err == nil {
			applied, err = s.Apply(all, from)
		}
		return applied
	})
	return applied, err
}

// ReleasePolicies turns policies from a file into ordinary ones: see policy.Set.Release.
func (tx *Tx) ReleasePolicies() (released bool) {
	tx.editPolicies(func(s *policy.Set) bool { released = s.Release(); return released })
	return released
}

// editPolicies calls change on a copy of the policies, and installs the copy if change returns true.
func (tx *Tx) editPolicies(change func(s *policy.Set) bool) {
	tx.End() // release our locks first: replacing the policies locks all stripes, to update the per-policy counts
	tx.b.editPolicies(func(s *policy.Set) bool {
		s.SetNow(tx.CalendarNow())
		changed := change(s)
		if changed {
			tx.storePolicyEditGaps(s)
		}
		return changed
	})
}

// policyOfCounter returns the policy named by the part of key before the first colon, or nil.
func (tx *Tx) policyOfCounter(key []byte) *Policy {
	name, _, named := bytes.Cut(key, []byte(":"))
	if !named {
		return nil
	}
	return tx.b.policies().Get(name)
}

// enableOverrides ensures that p has a generation, which overrides and grants require, and calls edit to make
// further changes. It returns the updated policy, or nil if p was deleted concurrently. The only error is
// ErrCatalog.
func (tx *Tx) enableOverrides(p *Policy, edit func(*policy.Set) bool) (*Policy, error) {
	if !tx.ownsCatalog() {
		return nil, ErrCatalog
	}
	var stored *Policy
	tx.editPolicies(func(s *policy.Set) bool {
		was := s.Get([]byte(p.Name))
		generation := s.Mark(p.Name, tx.now)
		changed := generation > 0 && edit(s)
		stored = s.Get([]byte(p.Name))
		return changed || stored != was
	})
	if stored == nil || !policy.IsRule(p.Name) {
		return stored, nil
	}
	marked := policy.ForRule(p.Policy, stored) // keep p's limit, because a rule's limit may depend on the key
	return &marked, nil
}

// PolicySet returns the policies that the transaction sees, for reading only.
func (tx *Tx) PolicySet() *policy.Set { return tx.b.policies() }
