package usagehistory

import (
	"fmt"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// itemizedMark begins a ledger or a change that has an itemized period. It is an overlong varint, which no release
// writes for a number. In that form each period has, after Exempt, a set of the flags below, and the numbers that they name.
const itemizedMark = "\x80\x00"

const (
	isItemized = 1 << iota
	hasSettled // Settled + 1 follows
	hasGrants  // Granted, Overage and Carried follow
	allFlags   = isItemized | hasSettled | hasGrants
)

func hasMark(b []byte) bool {
	return len(b) >= len(itemizedMark) && string(b[:len(itemizedMark)]) == itemizedMark
}

func formatLevel(itemized bool) int {
	if itemized {
		return policy.OverageLevel
	}
	return policy.ReceiptsLevel
}

func (l *Ledger) isItemized() bool { return l.Period.Itemized || l.pastItemized }

// Level returns the format level that a program needs to read the ledger.
func (l *Ledger) Level() int { return formatLevel(l.isItemized()) }

// LevelOf is Level for what Append or AppendChange wrote.
func (*Ledger) LevelOf(encoded []byte) int { return formatLevel(hasMark(encoded)) }

// AppendChange appends the Data of a limit.Change: the fields as unsigned varints, Start and End in seconds.
func (h *Head) AppendChange(dst []byte) []byte { return h.append(dst, h.Period.Itemized) }

func (h *Head) append(dst []byte, marked bool) []byte {
	if marked {
		dst = append(dst, itemizedMark...)
	}
	return h.Period.append(fields.Append(dst, h.Expires, h.Epoch, h.Opened, h.Keep), marked)
}

func (p *Period) append(dst []byte, marked bool) []byte {
	dst = fields.Append(dst, p.Start/second, p.End/second, int64(p.Date), int64(p.LastDay), p.Limit, p.Used, p.Exempt)
	if !marked {
		return dst
	}
	if !p.Itemized {
		return append(dst, 0)
	}
	flags := len(dst)
	dst = append(dst, isItemized)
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

// CanChange is that of limit.Object.
func (l *Ledger) CanChange(c *limit.Change) error {
	r := newReader(c.Data)
	r.head()
	if len(c.Data) > 0 && (r.Bad || len(r.Rest) > 0) {
		return errDamaged
	}
	return nil
}

// Append appends the head, the number of past periods, and those, each followed by when it was opened.
func (l *Ledger) Append(dst []byte) []byte {
	marked := l.isItemized()
	dst = fields.Append(l.Head.append(dst, marked), int64(len(l.past)))
	for i := range l.past {
		dst = fields.Append(l.past[i].append(dst, marked), l.past[i].opened)
	}
	return dst
}

// Decode is that of limit.Object.
func (l *Ledger) Decode(b []byte) (rest []byte, err error) {
	r := newReader(b)
	*l = Ledger{Head: r.head()}
	if n := r.Number(min(l.Keep, int64(len(r.Rest)))); n > 0 {
		past := make([]Period, n)
		for i := range past {
			past[i] = r.period()
			past[i].opened = r.Number(limit.MaxBan)
		}
		l.setPast(past)
	}
	if r.Bad {
		return nil, errDamaged
	}
	return r.Rest, nil
}

var errDamaged = fmt.Errorf("%w: a ledger is cut short, or a number is out of range", limit.ErrDamaged)

// reader decodes the parts of a ledger.
type reader struct {
	fields.Reader
	marked bool // see itemizedMark
}

func newReader(b []byte) reader {
	marked := hasMark(b)
	if marked {
		b = b[len(itemizedMark):]
	}
	return reader{fields.Reader{Rest: b}, marked}
}

func (r *reader) date() calendar.Date { return calendar.Date(r.Number(int64(calendar.MaxDate))) }

func (r *reader) head() Head {
	return Head{
		Expires: r.Number(limit.MaxBan), Epoch: r.Number(limit.MaxBan), Opened: r.Number(limit.MaxBan),
		Keep: r.Number(MaxKeep), Period: r.period(),
	}
}

func (r *reader) period() Period {
	const last = limit.MaxBan / second
	p := Period{
		Start: r.Number(last) * second, End: r.Number(last) * second, Date: r.date(), LastDay: r.date(),
		Limit: r.Number(limit.MaxUnits), Used: r.Number(MaxUsed), Exempt: r.Number(MaxUsed),
	}
	if r.marked {
		r.readItems(&p)
	}
	r.Bad = r.Bad || !p.valid()
	return p
}

func (r *reader) readItems(p *Period) {
	flags := r.Number(allFlags)
	p.Itemized = flags != 0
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
