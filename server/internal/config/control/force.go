package control

import (
	"context"
	"slices"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// This file keeps Revision.Unforced, which says what the Envoy descriptors that omit "force" do with a denied cost.

// storedEnvoyRules returns the Envoy rules of the current revision in s, or nil.
func (c *Controller) storedEnvoyRules(s *revision.State) *rules.Parsed {
	if s.Current.Documents[revision.EnvoyRules].ID == "" { // any rules in use are this node's own file
		return nil
	}
	return c.o.Rules.InUse(revision.EnvoyRules)
}

// updateUnforced completes a revision that has replaced the Envoy rules previous with next. Either may be nil.
func (e *edit) updateUnforced(previous, next *rules.Parsed) {
	names := next.PoliciesOmittingForce()
	namedBefore := previous.PoliciesOmittingForce()
	isRollback := e.Current.Source == revision.FromRollback
	if e.Current.Unforced != nil {
		restored, _ := e.Find(e.Current.Restores)
		if isRollback && restored.Unforced != nil {
			return // the record has covered these descriptors before
		}
		names = slices.DeleteFunc(names, func(name string) bool { return containsSorted(namedBefore, name) })
	}
	e.recordUnforced(names, func(name string) bool {
		wasStored := isRollback || containsSorted(namedBefore, name)
		return wasStored && e.isBilled(name)
	})
}

func containsSorted(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}

// recordUnforced records, for each of the sorted policy names, whether the descriptors that omit "force" leave a
// denied cost uncharged. Other policies keep their entries, which a rollback may need again.
func (e *edit) recordUnforced(names []string, isUnforced func(name string) bool) {
	if len(names) == 0 {
		return
	}
	list := revision.Unforced{}
	for _, name := range e.Current.Unforced {
		if !containsSorted(names, name) {
			list = append(list, name)
		}
	}
	for _, name := range names {
		if isUnforced(name) {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	e.Current.Unforced = list
	e.Save(e.set)
}

// isBilled reports whether a policy is billed. Rules still use a policy that a revision has retired.
func (e *edit) isBilled(name string) bool {
	p := e.set.Get([]byte(name))
	if p == nil {
		p = e.set.Retired([]byte(name))
	}
	return p != nil && p.IsBilled()
}

// upgradeForce adds the record to a revision that an earlier release has made. The leader does so at once, so that it
// records the policies that were billed before the upgrade, and none that become billed afterwards.
func (c *Controller) upgradeForce(ctx context.Context) error {
	s := c.State()
	stored := c.storedEnvoyRules(s)
	if s.Current.Unforced != nil || stored == nil || stored.Digest == c.statesForce {
		return nil
	}
	names := stored.PoliciesOmittingForce()
	if len(names) == 0 {
		c.statesForce = stored.Digest
		return nil
	}
	return c.commitEdit(ctx, func(e *edit) error {
		if e.Current.Unforced == nil && e.Current.Documents[revision.EnvoyRules].Digest == stored.Digest {
			e.recordUnforced(names, e.isBilled)
		}
		return nil
	})
}
