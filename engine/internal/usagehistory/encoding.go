package usagehistory

import (
	"fmt"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// itemizedPrefix begins an encoded history or change in which some period has Itemized set. The prefix is an
// overlong varint, so it cannot be mistaken for a number written by any release. In this format, each period's
// Exempt field is followed by the flags below, and then by the optional fields that the flags select.
const itemizedPrefix = "\x80\x00"

const (
	isItemized = 1 << iota
	hasSettled // Settled + 1 follows
	hasGrants  // Granted, Overage and Carried follow
	isForgiven
	allFlags = isItemized | hasSettled | hasGrants | isForgiven
)

func hasItemizedPrefix(b []byte) bool {
	return len(b) >= len(itemizedPrefix) && string(b[:len(itemizedPrefix)]) == itemizedPrefix
}

func formatLevel(itemized bool) int {
	if itemized {
		return policy.OverageLevel
	}
	return policy.ReceiptsLevel
}

func (s *Stored) isItemized() bool { return s.last.isItemized() || s.past.itemized }

// Level returns the format level needed to read the history.
func (s *Stored) Level() int { return formatLevel(s.isItemized()) }

// LevelOf is like Level, for the output of Append or AppendChange.
func (*Stored) LevelOf(encoded []byte) int { return formatLevel(hasItemizedPrefix(encoded)) }

// AppendChange encodes h for limit.Change.Data. The fields are unsigned varints, with Start and End in seconds.
func (h *Head) AppendChange(dst []byte) []byte { return h.appendEncoded(dst, h.Period.Itemized) }

func (h *Head) appendEncoded(dst []byte, itemized bool) []byte {
	if itemized {
		dst = append(dst, itemizedPrefix...)
	}
	return h.Period.appendEncoded(fields.Append(dst, h.Expires, h.Epoch, h.Opened, h.Keep), itemized)
}

func (p *Period) appendEncoded(dst []byte, itemized bool) []byte {
	dst = fields.Append(dst, p.Start/second, p.End/second, int64(p.Date), int64(p.LastDay), p.Limit, p.Used, p.Exempt)
	if !itemized {
		return dst
	}
	if !p.Itemized {
		return append(dst, 0)
	}
	flags := len(dst)
	dst = append(dst, isItemized)
	if p.Forgiven {
		dst[flags] |= isForgiven
	}
	if p.Settled != 0 {
		dst[flags] |= hasSettled
		dst = fields.Append(dst, p.Settled+1)
	}
	if p.Granted|p.Overage|p.Carried != 0 {
		dst[flags] |= hasGrants
		dst = fields.Append(dst, p.Granted, p.Overage, p.Carried)
	}
	return dst
}

// CanChange implements limit.Object.
func (s *Stored) CanChange(c *limit.Change) error {
	r := newReader(c.Data)
	r.readHead(new(Head))
	if len(c.Data) > 0 && (r.Bad || len(r.Rest) > 0) {
		return errCorrupt
	}
	return nil
}

// Append appends the head, the number of past periods, and each past period followed by the time it was opened.
func (s *Stored) Append(dst []byte) []byte { return s.appendEncodedFrom(dst, 0) }

// appendEncodedFrom is like Append, but omits the past periods before index first.
func (s *Stored) appendEncodedFrom(dst []byte, first int) []byte {
	itemized := s.isItemized()
	h := s.Head()
	dst = fields.Append(h.appendEncoded(dst, itemized), int64(s.past.len()-first))
	var p Period
	for i := first; i < s.past.len(); i++ {
		e := s.past.entryAt(i)
		e.unpack(&p)
		dst = fields.Append(p.appendEncoded(dst, itemized), e.opened)
	}
	return dst
}

// Decode implements limit.Object.
func (s *Stored) Decode(b []byte) (rest []byte, err error) {
	r := newReader(b)
	var h Head
	r.readHead(&h)
	s.packHead(&h)
	n := r.Number(min(h.Keep, int64(len(r.Rest))))
	s.past = newPastPeriods(int(n), func(int) (e packedPeriod) {
		var p Period
		r.readPeriod(&p)
		e.pack(&p, r.Number(limit.MaxBan))
		return e
	})
	if r.Bad {
		return nil, errCorrupt
	}
	return r.Rest, nil
}

var errCorrupt = fmt.Errorf("%w: a usage history record is truncated, or has a number out of range", limit.ErrDamaged)

// reader decodes the parts of a usage history.
type reader struct {
	fields.Reader
	itemized bool // the input began with itemizedPrefix
}

func newReader(b []byte) reader {
	itemized := hasItemizedPrefix(b)
	if itemized {
		b = b[len(itemizedPrefix):]
	}
	return reader{fields.Reader{Rest: b}, itemized}
}

func (r *reader) readDate() calendar.Date { return calendar.Date(r.Number(int64(calendar.MaxDate))) }

// readHead fills h, which must be zero.
func (r *reader) readHead(h *Head) {
	h.Expires = r.Number(limit.MaxBan)
	h.Epoch = r.Number(limit.MaxBan)
	h.Opened = r.Number(limit.MaxBan)
	h.Keep = r.Number(MaxKeep)
	r.readPeriod(&h.Period)
}

// readPeriod fills p, which must be zero.
func (r *reader) readPeriod(p *Period) {
	const last = limit.MaxBan / second
	p.Start = r.Number(last) * second
	p.End = r.Number(last) * second
	p.Date = r.readDate()
	p.LastDay = r.readDate()
	p.Limit = r.Number(limit.MaxUnits)
	p.Used = r.Number(MaxUsed)
	p.Exempt = r.Number(MaxUsed)
	if r.itemized {
		r.readItemizedFields(p)
	}
	r.Bad = r.Bad || !p.valid()
}

func (r *reader) readItemizedFields(p *Period) {
	flags := r.Number(allFlags)
	p.Itemized = flags != 0
	p.Forgiven = flags&isForgiven != 0
	if flags&hasSettled != 0 {
		p.Settled = r.Number(p.Used+1) - 1
	}
	if flags&hasGrants != 0 {
		p.Granted = r.Number(limit.MaxUnits)
		p.Overage = r.Number(MaxUsed)
		p.Carried = r.Number(limit.MaxUnits)
	}
}

func (p *Period) valid() bool {
	if p.Start >= p.End {
		return *p == Period{}
	}
	return (p.Limit > 0 || p.Itemized) && p.Overage <= p.Used-p.Exempt
}
