package engine

import "github.com/stint-dev/stint/engine/policy"

// This file supports the server's configuration revisions, which are stored as attachments of the policy set.

// Attachments returns the data attached to the committed policy set. It takes no lock.
func (ks *Keyspace) Attachments() *policy.Attachments { return ks.policies.Load().Attachments() }

// PolicyLevel is the FormatLevel that the committed policies need. It takes no lock.
func (ks *Keyspace) PolicyLevel() int { return ks.policies.Load().Level() }

// PoliciesChanged returns a channel that is closed at the next change of the policies or their attachments.
func (ks *Keyspace) PoliciesChanged() <-chan struct{} { return *ks.changed.Load() }

// EditPolicies calls change on a copy of the policies, and installs the copy atomically unless change fails or
// edits nothing. Besides the errors of change, it returns ErrCatalog, or ErrLevel if the format level is too low
// for the result.
func (tx *Tx) EditPolicies(change func(s *policy.Set) error) (err error) {
	if !tx.ownsCatalog() {
		return ErrCatalog
	}
	tx.editPolicies(func(s *policy.Set) bool {
		c := s.Edit() // copy, so that an error leaves the overlay's earlier edits in s intact
		if err = change(c); err != nil || !c.Edited() {
			return false
		}
		if level := tx.Level(); level < FormatLevel && c.Level() > max(level, s.Level()) {
			err = ErrLevel
			return false
		}
		*s = *c
		return true
	})
	return err
}

// RetiredPolicy returns a policy that a revision has dropped, or nil: see policy.Set.Retired.
func (tx *Tx) RetiredPolicy(name []byte) *Policy { return tx.b.policies().Retired(name) }
