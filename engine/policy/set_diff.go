package policy

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// Operation codes for storing and replicating changes to a Set. The numbers are stored in files: never renumber.
const (
	Clear      = 4 // removes all policies, attachments and the record of the policies file
	PutPolicy  = 5 // the body is a policy, as Append writes it
	DropPolicy = 6 // the body is the name of the policy to delete
	SetFile    = 7 // the body is File.Read as an unsigned varint, followed by File.Hash

	// The following operations require RevisionsLevel.
	RetirePolicy  = 9  // the body is the retiring revision as an unsigned varint, followed by the encoded policy
	SetAttachment = 10 // the body is a name, NUL and the data; empty data deletes the attachment
)

// Differences calls f with each change needed to turn old into s.
func (s *Set) Differences(old *Set, f func(op uint8, body []byte)) {
	var put []string // names of new and changed policies; usually just one, so cheaper to sort than all names
	kept := 0
	for name, q := range s.byName {
		o := old.byName[name]
		if o != nil {
			kept++
		}
		if o != q && (o == nil || o.Policy != q.Policy) {
			put = append(put, name)
		}
	}
	if kept < len(old.byName) {
		dropped := slices.DeleteFunc(slices.Collect(maps.Keys(old.byName)), func(name string) bool { return s.findActiveOrRetired(name) != nil })
		slices.Sort(dropped)
		for _, name := range dropped {
			f(DropPolicy, []byte(name))
		}
	}
	slices.Sort(put)
	for _, name := range put {
		f(PutPolicy, s.byName[name].Append(nil))
	}
	if s.file != old.file {
		f(SetFile, append(binary.AppendUvarint(nil, uint64(s.file.Read)), s.file.Hash...))
	}
	s.diffRetired(old, f)
	s.attachments.diff(old.attachments, f)
}

// All calls f with each change needed to build s from an empty set.
func (s *Set) All(f func(op uint8, body []byte)) { s.Differences(new(Set), f) }

// Change applies a change produced by Differences, or Clear. Errors wrap ErrDamaged.
func (s *Set) Change(op uint8, body []byte) error {
	switch op {
	case Clear:
		clear(s.byName)
		s.rules = 0
		s.file, s.retired, s.ownRetired, s.attachments = File{}, nil, false, nil
	case PutPolicy:
		p, err := decodeNamed(body)
		if err != nil {
			return err
		}
		s.put(p)
	case RetirePolicy:
		return s.applyRetirePolicy(body)
	case SetAttachment:
		return s.applySetAttachment(body)
	case DropPolicy:
		if len(body) > MaxName {
			return fmt.Errorf("%w: policy name of %d bytes exceeds the maximum of %d", ErrDamaged, len(body), MaxName)
		}
		s.remove(string(body))
		s.deleteRetired(string(body))
	case SetFile:
		read, n := binary.Uvarint(body)
		if n <= 0 || read > 1<<63-1 {
			return fmt.Errorf("%w: cannot decode the timestamp of the policies file", ErrDamaged)
		}
		s.file = File{Hash: string(body[n:]), Read: int64(read)}
	default:
		return fmt.Errorf("%w: unknown policy operation %d", ErrDamaged, op)
	}
	return nil
}

func decodeNamed(b []byte) (Policy, error) {
	p, err := Decode(b)
	if err == nil && p.Name == "" {
		err = fmt.Errorf("%w: stored policy has no name", ErrDamaged)
	}
	return p, err
}
