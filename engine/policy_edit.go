package engine

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// MaxPolicies is the largest number of policies in a keyspace.
const MaxPolicies = policy.MaxPolicies

// ErrPolicies: there are MaxPolicies policies already. Nothing was changed.
var ErrPolicies = policy.ErrPolicies

// Policy is a named limit of a keyspace, or one made by NewPolicy. It never changes.
type Policy = policy.Named

// PolicyFile identifies the file of the policies that have File set.
type PolicyFile = policy.File

// NewPolicy makes a policy without a name, such as one that a command spells out. p must have passed Check.
// All such policies with the same algorithm are counted together, under its name.
func NewPolicy(p policy.Policy) Policy { return policy.Inline(p) }

// editPolicies replaces the policies with a copy that change has edited.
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
	entry := ks.policyEntry(old, next)
	ks.lockAll()
	if entry != nil {
		ks.emit(entry) // first, because policies are read without a lock
	}
	ks.replacePolicies(next)
	ks.unlockAll()
	ks.dropOverrides(old, next)
}

// replacePolicies is setPolicies for a caller that has locked all stripes.
func (ks *Keyspace) replacePolicies(next *policy.Set) {
	fresh := next.Finish()
	for i := range ks.stripes {
		st := &ks.stripes[i]
		for _, slot := range fresh {
			if int(slot) < len(st.counts) {
				// The total must not change.
				st.gone.Add(&st.counts[slot])
				st.counts[slot] = PolicyCounts{}
			}
		}
	}
	ks.policies.Store(next)
	close(*ks.changed.Swap(new(make(chan struct{}))))
}

// Policy returns the policy with that name, or nil.
func (tx *Tx) Policy(name []byte) *Policy { return tx.b.policies().Get(name) }

// Policies returns all policies, sorted by name.
func (tx *Tx) Policies() []*Policy {
	return slices.DeleteFunc(tx.b.policies().List(), func(p *Policy) bool { return policy.IsRule(p.Name) })
}

// PolicyFile returns the file that was applied last.
func (tx *Tx) PolicyFile() PolicyFile { return tx.b.policies().File() }

// SetPolicy stores a policy, which must have a name and have passed Check, and replaces the one with that
// name. It takes effect at once. Keys are converted at their next decision. Errors: ErrPolicies, ErrLevel,
// ErrCatalog, and that of policy.CheckEdit.
func (tx *Tx) SetPolicy(p policy.Policy) (err error) {
	if p.Level() > tx.Level() {
		return ErrLevel
	}
	if !tx.hasCatalog() {
		return ErrCatalog
	}
	tx.editPolicies(func(s *policy.Set) bool {
		err = cmp.Or(checkEdits(s, p), tx.checkLapses(s, func(trial *policy.Set) { _ = trial.Put(p) }))
		if err == nil {
			err = s.Put(p)
		}
		return err == nil
	})
	return err
}

// checkEdits is policy.CheckEdit for those of all that s has already.
func checkEdits(s *policy.Set, all ...policy.Policy) error {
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

// Level is the highest FormatLevel that the transaction may write: see Overlay.Level.
func (tx *Tx) Level() int {
	if o, ok := tx.b.(*Overlay); ok {
		return o.Level
	}
	return FormatLevel
}

// canRead returns ErrLevel if some nodes of the cluster cannot read values of this kind.
func (tx *Tx) canRead(k limit.Kind) error {
	if !tx.hasKeyLevel(k.Level()) {
		return ErrLevel
	}
	return nil
}

// hasKeyLevel reports whether all nodes of this shard can read keys of that format level.
func (tx *Tx) hasKeyLevel(level int) bool {
	o, held := tx.b.(*Overlay)
	return !held || level <= max(o.Level, o.KeyLevel)
}

// DeletePolicy deletes a policy and reports whether there was one. Its keys stay until they expire.
func (tx *Tx) DeletePolicy(name []byte) (found bool) {
	tx.editPolicies(func(s *policy.Set) bool { found = s.Delete(string(name)); return found })
	return found
}

// ApplyPolicies replaces all policies that come from a file, at once: see policy.Set.Apply.
func (tx *Tx) ApplyPolicies(all []policy.Policy, from PolicyFile) (applied bool, err error) {
	for i := range all {
		if all[i].Level() > tx.Level() {
			return false, ErrLevel
		}
	}
	tx.editPolicies(func(s *policy.Set) bool {
		err = checkEdits(s, all...)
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

// editPolicies lets change edit a copy of the policies, and replaces them with it if change returns true.
func (tx *Tx) editPolicies(change func(s *policy.Set) bool) {
	tx.End() // the locks of the stripes protect the counts
	tx.b.editPolicies(func(s *policy.Set) bool {
		s.SetNow(tx.CalendarNow())
		s.SetLevel(tx.Level())
		changed := change(s)
		if changed {
			tx.storeGapsOf(s)
		}
		return changed
	})
}

// PolicyCounts counts the decisions of a policy. See limit.Counts.
type PolicyCounts = policy.Counts

// countsOf returns the counts of a slot. The caller has locked the stripe.
func (st *stripe) countsOf(slot uint32) *PolicyCounts {
	if int(slot) >= len(st.counts) {
		st.counts = append(st.counts, make([]PolicyCounts, int(slot)+1-len(st.counts))...)
	}
	return &st.counts[slot]
}

// PolicyStats are the counts of one policy.
type PolicyStats struct {
	Name string // for policies without a name: their algorithm
	PolicyCounts
}

// PolicyStats returns the counts of all policies, sorted by name, and of the algorithms that were used
// without one. They are those of this process since its start. It reads one stripe after another.
func (ks *Keyspace) PolicyStats() []PolicyStats { return ks.Begin(0).PolicyStats() }

// PolicyStats returns those of the keyspace, for the policies that the transaction sees.
func (tx *Tx) PolicyStats() []PolicyStats {
	var sums []PolicyCounts
	tx.eachStripe(func(st *stripe) {
		if n := len(st.counts) - len(sums); n > 0 {
			sums = append(sums, make([]PolicyCounts, n)...)
		}
		for slot := range st.counts {
			sums[slot].Add(&st.counts[slot])
		}
	})
	of := func(slot uint32) (c PolicyCounts) {
		if int(slot) < len(sums) {
			c = sums[slot]
		}
		return c
	}
	var out []PolicyStats
	for _, p := range tx.Policies() {
		out = append(out, PolicyStats{p.Name, of(p.Slot)})
	}
	for k := limit.KindBucket; k <= limit.KindCalendar; k++ {
		if c := of(uint32(k)); c != (PolicyCounts{}) {
			out = append(out, PolicyStats{(&policy.Policy{Kind: k}).Algorithm(), c})
		}
	}
	slices.SortFunc(out, func(a, b PolicyStats) int { return cmp.Compare(a.Name, b.Name) })
	return out
}
