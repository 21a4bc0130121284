package policy

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// retiredPolicy is a policy that a configuration revision has dropped. Commands no longer find it, but it is kept
// for two reasons. A later policy with the same name inherits its generation, and so its overrides. And it still
// decides requests that a gateway matched under an earlier revision.

type retiredPolicy struct {
	*Named
	revision uint64 // the revision that dropped the policy
}

// Retired returns the retired policy with that name, or nil.
func (s *Set) Retired(name []byte) *Named { return s.retired[string(name)].Named }

// findActiveOrRetired returns the policy with that name, retired or not.
func (s *Set) findActiveOrRetired(name string) *Named {
	if p := s.byName[name]; p != nil {
		return p
	}
	return s.retired[name].Named
}

// Revise installs the policies of a configuration revision. Revisions are numbered from 1. Unlike Apply, Revise
// never skips the update, and it retires dropped policies instead of deleting them. hash becomes File.Hash. If it
// returns ErrPolicies, s is unchanged.
func (s *Set) Revise(all []Policy, hash string, revision uint64) error {
	return s.replaceFilePolicies(all, File{Hash: hash}, func(p *Named) {
		last := s.addTombstone(p)
		// If an earlier edit shortened the History, retire the tombstone's copy of the policy instead of p. The
		// shortened History could otherwise trim periods that the tombstone reports as recorded.
		if !p.HasLapsed() {
			last = p.Policy
		}
		s.retire(last, revision)
	})
}

// RetiredSince returns the number of policies retired by the given revision or a later one.
func (s *Set) RetiredSince(revision uint64) (n int) {
	for _, r := range s.retired {
		if r.revision >= revision {
			n++
		}
	}
	return n
}

// ForgetRetired deletes the policies that were retired before the given revision, which makes their overrides
// obsolete.
func (s *Set) ForgetRetired(revision uint64) {
	for name, r := range s.retired {
		if r.revision < revision {
			s.deleteRetired(name)
		}
	}
}

func (s *Set) retire(p Policy, revision uint64) {
	s.put(p)
	s.mutableRetired()[p.Name] = retiredPolicy{s.byName[p.Name], revision}
	s.remove(p.Name)
}

func (s *Set) deleteRetired(name string) {
	if s.retired[name].Named != nil {
		s.edits++
		delete(s.mutableRetired(), name)
	}
}

// mutableRetired returns s.retired for writing. The map is copied on the first write, because most edits do not
// touch it.
func (s *Set) mutableRetired() map[string]retiredPolicy {
	if !s.ownRetired {
		c := make(map[string]retiredPolicy, len(s.retired))
		maps.Copy(c, s.retired)
		s.retired, s.ownRetired = c, true
	}
	return s.retired
}

func (s *Set) diffRetired(old *Set, f func(op uint8, body []byte)) {
	var names []string
	for name := range old.retired {
		if s.findActiveOrRetired(name) == nil {
			names = append(names, name)
		}
	}
	for name, r := range s.retired {
		if o := old.retired[name]; o.Named != r.Named && (o.revision != r.revision || o.Policy != r.Policy) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if r, ok := s.retired[name]; ok {
			f(RetirePolicy, r.Append(binary.AppendUvarint(nil, r.revision)))
		} else {
			f(DropPolicy, []byte(name))
		}
	}
}

func (s *Set) applyRetirePolicy(body []byte) error {
	by, n := binary.Uvarint(body)
	if n <= 0 || by == 0 {
		return fmt.Errorf("%w: retired policy has an invalid revision number", ErrDamaged)
	}
	p, err := decodeNamed(body[n:])
	if err == nil {
		s.retire(p, by)
	}
	return err
}
