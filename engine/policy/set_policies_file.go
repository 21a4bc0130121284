package policy

// File identifies one version of the policies file. The policies that came from it have Policy.File set.
type File struct {
	Hash string // hash of the parsed content; empty if no file was applied
	Read int64  // when the file was read, in unix ns on the clock of the node that applied it
}

// File says which file was applied last.
func (s *Set) File() File { return s.file }

// Apply installs the policies of a policies file, which must have unique names. They replace the previous file's
// policies, and any other policies with the same names. Apply does nothing and returns false if the last applied
// file has the same hash or was read later, so the newest file wins when nodes have different files. The only error
// is ErrPolicies.
func (s *Set) Apply(all []Policy, from File) (applied bool, err error) {
	if s.file.Hash == from.Hash || s.file.Read > from.Read {
		return false, nil
	}
	err = s.replaceFilePolicies(all, from, func(p *Named) { s.Delete(p.Name) })
	return err == nil, err
}

// replaceFilePolicies stores the given policies, and calls drop for each policy of the previous file that is not
// among them.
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

// Release turns the policies from the policies file into ordinary policies, for when the file is no longer used. It
// reports whether a file had been applied.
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
