package usagehistory

import (
	"unsafe"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// periodRecord is the in-memory form of a Period, except for the fields in grantSums. It is bit-packed because
// histories can take most of a server's memory.
type periodRecord struct {
	start, end            int64  // unix seconds << dateBits, with Date (start) or LastDay (end) in the low bits
	limit                 uint64 // Limit in the low limitBits, and a tag in the high bits
	used, exempt, settled int64
	opened                int64
}

// grantSums holds the grant and overage fields of a Period, which are 0 for most keys.
type grantSums struct{ granted, overage, carried int64 }

const (
	dateBits    = 27
	dateMask    = 1<<dateBits - 1
	limitBits   = 53             // the other 11 bits hold a tag of up to MaxKeep
	notItemized = -2             // value of periodRecord.settled for a period that is not itemized
	forgivenBit = 1 << limitBits // bit of grantSums.carried that holds Period.Forgiven

	// periodBytes is the memory of a past period without grants or overage.
	periodBytes = int(unsafe.Sizeof(periodRecord{}))
	sumsBytes   = int(unsafe.Sizeof(grantSums{}))
)

func (r *periodRecord) startsAt() int64  { return r.start >> dateBits * second }
func (r *periodRecord) endsAt() int64    { return r.end >> dateBits * second }
func (r *periodRecord) isItemized() bool { return r.end != 0 && r.settled != notItemized }
func (r *periodRecord) tag() int         { return int(r.limit >> limitBits) }
func (r *periodRecord) setTag(tag int)   { r.limit = r.limit&limit.MaxUnits | uint64(tag)<<limitBits }

// packedPeriod is a complete Period in packed form.
type packedPeriod struct {
	periodRecord
	grantSums
}

func (e *packedPeriod) pack(p *Period, opened int64) {
	e.start = p.Start/second<<dateBits | int64(p.Date)
	e.end = p.End/second<<dateBits | int64(p.LastDay)
	e.limit = uint64(p.Limit)
	e.used = p.Used
	e.exempt = p.Exempt
	e.settled = notItemized
	if p.Itemized {
		e.settled = p.Settled
	}
	e.opened = opened
	e.grantSums = grantSums{p.Granted, p.Overage, p.Carried}
	if p.Forgiven {
		e.carried |= forgivenBit
	}
}

func (e *packedPeriod) unpack(p *Period) {
	p.Start = e.startsAt()
	p.End = e.endsAt()
	p.Date = calendar.Date(e.start & dateMask)
	p.LastDay = calendar.Date(e.end & dateMask)
	p.Limit = int64(e.limit & limit.MaxUnits)
	p.Used = e.used
	p.Exempt = e.exempt
	p.Granted = e.granted
	p.Overage = e.overage
	p.Carried = e.carried &^ forgivenBit
	p.Forgiven = e.carried&forgivenBit != 0
	p.Itemized = e.isItemized()
	p.Settled = 0
	if p.Itemized {
		p.Settled = e.settled
	}
}

// pastPeriods is an immutable list of periods, oldest first. Copies share its memory.
//
// A single allocation holds the records, followed by the nonzero grantSums. A record's tag is the 1-based index of
// its grantSums, or 0. Using two slices instead would add 32 bytes to every history.
type pastPeriods struct {
	memory         unsafe.Pointer
	count, numSums uint16
	itemized       bool // at least one period is itemized
}

// newPastPeriods builds a list of n periods, where n <= MaxKeep. It calls entryAt once for each index, in order.
func newPastPeriods(n int, entryAt func(i int) packedPeriod) pastPeriods {
	if n == 0 {
		return pastPeriods{}
	}
	records := make([]periodRecord, n)
	l := pastPeriods{memory: unsafe.Pointer(&records[0]), count: uint16(n)}
	var sums []grantSums
	for i := range records {
		e := entryAt(i)
		e.setTag(0)
		if e.grantSums != (grantSums{}) {
			sums = append(sums, e.grantSums)
			e.setTag(len(sums))
		}
		records[i] = e.periodRecord
		l.itemized = l.itemized || e.isItemized()
	}
	if len(sums) > 0 {
		l.numSums = uint16(len(sums))
		l.memory = unsafe.Pointer(&make([]int64, l.memoryUsage()/8)[0])
		copy(l.records(), records)
		copy(l.grantSums(), sums)
	}
	return l
}

func (l *pastPeriods) len() int         { return int(l.count) }
func (l *pastPeriods) memoryUsage() int { return l.len()*periodBytes + int(l.numSums)*sumsBytes }
func (l *pastPeriods) records() []periodRecord {
	return unsafe.Slice((*periodRecord)(l.memory), l.count)
}

func (l *pastPeriods) grantSums() []grantSums {
	if l.numSums == 0 {
		return nil // unsafe.Add below would point past the end of the allocation
	}
	return unsafe.Slice((*grantSums)(unsafe.Add(l.memory, l.len()*periodBytes)), l.numSums)
}

func (l *pastPeriods) entryAt(i int) packedPeriod {
	e := packedPeriod{periodRecord: l.records()[i]}
	if tag := e.tag(); tag > 0 {
		e.grantSums = l.grantSums()[tag-1]
	}
	return e
}

func (l *pastPeriods) periodAt(i int) (p Period) {
	e := l.entryAt(i)
	e.unpack(&p)
	return p
}

// withEntry returns a copy of the list in which e replaces the entry at the given index. If at == l.len(), e is
// appended. The oldest periods are dropped so that the length does not exceed keep.
func (l *pastPeriods) withEntry(at int, e packedPeriod, keep int) pastPeriods {
	n := max(l.len(), at+1)
	dropped := max(n-keep, 0)
	return newPastPeriods(n-dropped, func(i int) packedPeriod {
		if dropped+i == at {
			return e
		}
		return l.entryAt(dropped + i)
	})
}
