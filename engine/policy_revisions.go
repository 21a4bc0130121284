package engine

import "github.com/stint-dev/stint/engine/policy"

// This file is for the server's revisions of its configuration, which it keeps in the attachments of the policies.

// Attachments returns those of the committed policies. It takes no lock.
func (ks *Keyspace) Attachments() *policy.Attachments { return ks.policies.Load().Attachments() }

// PolicyLevel is the FormatLevel that the committed policies need. It takes no lock.
func (ks *Keyspace) PolicyLevel() int { return ks.policies.Load().Level() }

// PoliciesChanged returns a channel that is closed at the next change of the policies or their attachments.
func (ks *Keyspace) PoliciesChanged() <-chan struct{} { return *ks.changed.Load() }

// EditPolicies lets change edit a copy of the policies, and replaces them with it in one step unless change fails or
// edits nothing. Its own errors are ErrLevel, below policy.RevisionsLevel or that of a new policy, and ErrCatalog.
func (tx *Tx) EditPolicies(change func(s *policy.Set) error) (err error) {
	switch {
	case tx.Level() < policy.RevisionsLevel:
		return ErrLevel
	case !tx.ownsCatalog():
		return ErrCatalog
	}
	tx.editPolicies(func(s *policy.Set) bool {
		c := s.Edit() // s may have earlier edits of an overlay, which an error must not spoil
		if tx.isLevelUnconfirmed(policy.InvoiceLevel) {
			c.SetLevel(policy.InvoiceLevel) // so an edit that needs it fails below: see checkGracePeriodLevel
		}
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
