package usagehistory

import (
	"slices"
	"unsafe"

	"github.com/stint-dev/stint/engine/limit"
)

// Stored is the packed form in which a keyspace holds a usage history. It is the limit.Object for limit.KindLedger.
type Stored struct {
	expires, epoch int64
	last           packedPeriod // the latest period; its tag holds Head.Keep
	past           pastPeriods
}

func init() { limit.Register(limit.KindLedger, "ledger", func() limit.Object { return new(Stored) }) }

// Unpack unpacks s into l. It does not allocate.
func (s *Stored) Unpack(l *Ledger) {
	s.unpackHead(&l.Head)
	l.past = s.past
}

// Pack replaces the contents of s with l.
func (s *Stored) Pack(l *Ledger) {
	s.packHead(&l.Head)
	s.past = l.past
}

// Head returns the history without its past periods.
func (s *Stored) Head() (h Head) {
	s.unpackHead(&h)
	return h
}

func (s *Stored) unpackHead(h *Head) {
	h.Expires = s.expires
	h.Epoch = s.epoch
	h.Opened = s.last.opened
	h.Keep = int64(s.last.tag())
	s.last.unpack(&h.Period)
}

func (s *Stored) packHead(h *Head) {
	s.expires = h.Expires
	s.epoch = h.Epoch
	s.last.pack(&h.Period, h.Opened)
	s.last.setTag(int(h.Keep))
}

// Change implements limit.Object.
func (s *Stored) Change(c *limit.Change) (ended int) {
	s.ChangeTail(c, 0)
	return 0
}

// ChangeTail implements codec.Series.
func (s *Stored) ChangeTail(c *limit.Change, n int) int {
	if len(c.Data) == 0 {
		return n
	}
	var h Head
	r := newReader(c.Data)
	r.readHead(&h)
	switch p := &h.Period; {
	case p.End == 0:
		s.last.unpack(p)
	case s.last.end == 0 || p.Start == s.last.startsAt():
	case p.Start > s.last.startsAt():
		s.endLastPeriod(p.Start, int(h.Keep))
		n++
	default:
		n = max(n, s.replacePastPeriod(*p))
		s.last.unpack(p)
	}
	if over := s.past.len() - int(h.Keep); over > 0 {
		s.past = newPastPeriods(int(h.Keep), func(i int) packedPeriod { return s.past.entryAt(over + i) })
	}
	s.packHead(&h)
	return min(n, s.past.len())
}

// endLastPeriod appends the latest period to the past periods. Its end is capped at next, the start of the next
// period in unix ns.
func (s *Stored) endLastPeriod(next int64, keep int) {
	p := s.Head().Period
	p.End = min(p.End, next)
	var e packedPeriod
	e.pack(&p, s.last.opened)
	s.past = s.past.withEntry(s.past.len(), e, keep)
}

// replacePastPeriod replaces the past period that starts at p.Start. It returns the number of past periods from
// that one to the end, or 0 if there is no match.
func (s *Stored) replacePastPeriod(p Period) (tail int) {
	i := slices.IndexFunc(s.past.records(), func(old periodRecord) bool { return old.startsAt() == p.Start })
	if i < 0 {
		return 0
	}
	e := s.past.entryAt(i)
	p.End = e.endsAt()
	e.pack(&p, e.opened)
	s.past = s.past.withEntry(i, e, MaxKeep)
	return s.past.len() - i
}

// Valid implements limit.Object.
func (s *Stored) Valid(p limit.Params) error {
	next := s.last.startsAt()
	for _, old := range slices.Backward(s.past.records()) {
		if old.end == 0 || old.endsAt() > next {
			return errCorrupt
		}
		next = old.startsAt()
	}
	if p != (limit.Params{}) {
		return errCorrupt
	}
	return nil
}

// Until implements limit.Object. A history that has a period does not expire until it is released.
func (s *Stored) Until(limit.Params) int64 {
	if s.last.end != 0 && s.epoch != releasedEpoch {
		return limit.MaxBan
	}
	return s.expires
}

// Bytes implements limit.Object.
func (s *Stored) Bytes() int { return int(unsafe.Sizeof(*s)) + s.past.memoryUsage() }

// GrowBy implements limit.Object. It assumes the worst case, in which the latest period is appended to the past
// periods.
func (s *Stored) GrowBy(*limit.Change) int {
	if s.last.grantSums == (grantSums{}) {
		return periodBytes
	}
	return periodBytes + sumsBytes
}

// CopyTo implements limit.Object.
func (s *Stored) CopyTo(dst limit.Object) { *dst.(*Stored) = *s }
