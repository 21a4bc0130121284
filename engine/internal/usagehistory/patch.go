package usagehistory

import (
	"sort"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// Stored implements codec.Series. The list is its past periods, and the sort key is Start in seconds.

const (
	// minOmittedPeriods is how many periods a tail patch (see codec.Series) must omit to be worthwhile. Below that,
	// the history is written in full, which keeps the file readable by releases without tail patches. This costs
	// little: such a history and its counter take less than twice the bytes of a new history and counter.
	minOmittedPeriods = 3
	// minPeriodsToShare is the minimum number of past periods for which Share returns a shared copy. That many
	// periods encode to about 1 KiB.
	minPeriodsToShare = 32
)

// AppendTail implements codec.Series.
func (s *Stored) AppendTail(dst []byte, n int) ([]byte, bool) {
	omitted := s.past.len() - n
	if omitted < minOmittedPeriods {
		return dst, false
	}
	return s.appendEncodedFrom(fields.Append(dst, s.past.records()[0].startsAt()/second), omitted), true
}

// Splice implements codec.Series.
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
	if kept < len(own) || added > 0 { // usually false, because most tails change only the head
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

// Share implements limit.Value.Share: it returns a copy of a large history that shares the past periods with s.
// Without it, a running snapshot or backup would hold an encoded copy of each history that changes before it is
// saved, which can exhaust memory.
func (s *Stored) Share() (limit.Object, bool) {
	if s.past.len() < minPeriodsToShare {
		return nil, false
	}
	copied := *s
	return &copied, true
}
