package policy

// File says which file the policies come from that have File set.
type File struct {
	Hash string // of its meaning; empty: none was applied
	Read int64  // when the node that applied it had read it, unix ns by its own clock
}

// File says which file was applied last.
func (s *Set) File() File { return s.file }

// Apply makes all, each with a name of its own, the policies that come from a file, in place
// of those of an earlier file and of others with the same names. It does nothing, and reports
// so, if a file with the same meaning was applied last, or one that was read later: of several
// nodes with different files the newest counts. The error is ErrPolicies.
func (s *Set) Apply(all []Policy, from File) (applied bool, err error) {
	if s.file.Hash == from.Hash || s.file.Read > from.Read {
		return false, nil
	}
	err = s.replaceFilePolicies(all, from, func(p *Named) { s.Delete(p.Name) })
	return err == nil, err
}

// replaceFilePolicies calls drop with the policies of the earlier file that all lacks.
func (s *Set) replaceFilePolicies(all []Policy, from File, drop func(*Named)) error {
	names := make(map[string]bool, len(all))
	for _, p := range all {
		names[p.Name] = true
	}
	left := len(all)
	for name, p := range s.byName {
		if !p.File && !names[name] && !IsRule(name) {
			left++
		}
	}
	if left > MaxPolicies {
		return ErrPolicies
	}
	for name, p := range s.byName {
		if p.File && !names[name] {
			drop(p)
		}
	}
	for _, p := range all {
		p.File = true
		s.putKeepingOverrides(p)
	}
	s.file = from
	s.edits++
	return nil
}

// Release makes policies that came from a file ones like all others, for when there is no
// file any more. It reports whether there was one.
func (s *Set) Release() (released bool) {
	released = s.file != (File{})
	for _, p := range s.byName {
		if p.File {
			q := p.Policy
			q.File = false
			s.put(q)
		}
	}
	s.file = File{}
	s.edits++
	return released
}
