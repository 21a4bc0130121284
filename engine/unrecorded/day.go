package unrecorded

import (
	"math"

	"github.com/stint-dev/stint/engine/internal/fields"
)

// Day is the stored record of one policy, database and day.
type Day struct {
	Counts

	// Alerts is false if version 0.9 has stored the counts. They were no gap then, so an upgrade does not report them
	// as a new problem.
	Alerts bool

	// Own is the acceptance of Counts.Missing in the gap of the day's own period. On the first day of a period,
	// Previous is the acceptance of Counts.Late in the gap of the period before.
	Own, Previous Acceptance
}

// Acceptance records how much of a day's count an operator has accepted. A higher count is not accepted.
type Acceptance struct {
	Count int64
	At    int64 // unix ns of the wall clock
	Note  string
}

// Append appends the encoding of d. A record of version 0.9 ends after the counts.
func (d Day) Append(dst []byte) []byte {
	for _, n := range d.Fields() {
		dst = fields.Append(dst, *n)
	}
	alerts := int64(0)
	if d.Alerts {
		alerts = 1
	}
	dst = fields.Append(dst, alerts)
	for _, a := range [...]Acceptance{d.Own, d.Previous} {
		dst = fields.AppendText(fields.Append(dst, a.Count, a.At), a.Note)
	}
	return dst
}

// Decode reads what Append wrote, and ignores trailing bytes. Absent or unreadable fields are 0.
func Decode(record []byte) (d Day) {
	r := fields.Reader{Rest: record}
	for _, n := range d.Fields() {
		*n = r.Number(math.MaxInt64)
	}
	d.Alerts = r.Number(1) == 1
	for _, a := range [...]*Acceptance{&d.Own, &d.Previous} {
		a.Count = r.Number(math.MaxInt64)
		a.At = r.Number(math.MaxInt64)
		a.Note = string(r.Text(int64(len(record))))
	}
	return d
}
