package usagehistory

import (
	"sort"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// A ledger is a codec.Series of its past periods, sorted by Start in seconds.

const (
	// minOmittedPeriods is how many periods a tail must leave out. With fewer, a whole ledger and its counter take less than
	// twice the bytes of new ones, and keep the file readable for releases that know no tails.
	minOmittedPeriods = 3
	// minPeriodsToShare is the number of past periods that encode to about a KiB.
	minPeriodsToShare = 32
)

// AppendTail is that of codec.Series.
func (s *Stored) AppendTail(dst []byte, n int) ([]byte, bool) {
	omitted := s.past.len() - n
	if omitted < minOmittedPeriods {
		return dst, false
	}
	return s.appendEncodedFrom(fields.Append(dst, s.past.records()[0].startsAt()/second), omitted), true
}

// Splice is that of codec.Series.
func (s *Stored) Splice(from limit.Object, oldest int64) {
	tail := from.(*Stored)
	next := tail.last.startsAt()
	added := tail.past.len()
	if added > 0 {
		next = tail.past.records()[0].startsAt()
	}
	past := s.past
	own := past.records()
	end := sort.Search(len(own), func(i int) bool { return own[i].endsAt() > next })
	first := sort.Search(end, func(i int) bool { return own[i].startsAt()/second >= oldest })
	kept := min(end-first, tail.last.tag()-added)
	if kept < len(own) || added > 0 { // most tails are only a head
		past = newPastPeriods(kept+added, func(i int) packedPeriod {
			if i < kept {
				return s.past.entryAt(end - kept + i)
			}
			return tail.past.entryAt(i - kept)
		})
	}
	*s = *tail
	s.past = past
}

// Share is for limit.Value's. Without it, a snapshot or a backup would hold the stored form of each history that is
// used before its turn, which can fill the memory.
func (s *Stored) Share() (limit.Object, bool) {
	if s.past.len() < minPeriodsToShare {
		return nil, false
	}
	copied := *s
	return &copied, true
}
