package policy

import (
	"strings"
)

// Histories outlive their policy, so one that is deleted or retired leaves a tombstone for the next of its name: an
// attachment with the record that it would have if only its History had been dropped.
const (
	tombstonePrefix = "tombstone/"
	maxTombstones   = 1000 // each edit of the attachments copies their index
)

// addTombstone returns the record in the tombstone, or that of old if it leaves none.
func (s *Set) addTombstone(old *Named) Policy {
	last := old.Policy
	last.History = 0
	last.coverage = s.nextHistoryCoverage(&last, old)
	if !last.HasLapsed() {
		return old.Policy
	}
	s.dropObsoleteTombstones()
	if s.attachments.countTombstones() >= maxTombstones {
		return old.Policy
	}
	s.Attach(tombstonePrefix+last.Name, string(last.Append(nil)))
	return last
}

// takeTombstone removes the tombstone of a name, and returns its record or nil.
func (s *Set) takeTombstone(name string) *Named {
	s.dropObsoleteTombstones()
	record := s.attachments.Get(tombstonePrefix + name)
	if record == "" {
		return nil
	}
	s.Attach(tombstonePrefix+name, "")
	last, err := Decode([]byte(record))
	if err != nil {
		return nil // the History begins anew
	}
	return &Named{Policy: last}
}

// dropObsoleteTombstones looks once in each edit. That of a retired policy stays, or its History would seem unbroken.
func (s *Set) dropObsoleteTombstones() {
	if s.pruned || s.attachments == nil {
		return
	}
	s.pruned = true
	for name, record := range s.attachments.byName {
		if !strings.HasPrefix(name, tombstonePrefix) {
			continue
		}
		last, err := Decode([]byte(record))
		if err != nil || (last.coverage.former.isObsolete(s.now) && s.activeOrRetired(last.Name) == nil) {
			s.Attach(name, "")
		}
	}
}

// HasTombstones reports whether a policy with a History is gone, and could come back with it.
func (s *Set) HasTombstones() bool { return s.attachments.countTombstones() > 0 }

// tombstoneFormatLevel is the format level that a program must know to read all tombstones, or 0 without any.
func (a *Attachments) tombstoneFormatLevel() (level int) {
	if a == nil {
		return 0
	}
	for name, record := range a.byName {
		if !strings.HasPrefix(name, tombstonePrefix) {
			continue
		}
		switch {
		case record[0] >= format9:
			return UndoLevel
		case record[0] == format8:
			level = OverageLevel
		default:
			level = max(level, InvoiceLevel)
		}
	}
	return level
}

func (a *Attachments) countTombstones() (n int) {
	if a == nil {
		return 0
	}
	for name := range a.byName {
		if strings.HasPrefix(name, tombstonePrefix) {
			n++
		}
	}
	return n
}
