// Package calendar finds the day, week, month or year of a time zone that contains an instant.
//
// Applications may import it, for the time zone of a policy.Policy.
//
// Its spans have no gaps and do not overlap. A span begins at the first instant of its first day, which need
// not be midnight: in Havana, clocks go from 00:00 to 01:00 in spring, and show 00:00 twice in autumn. Weeks
// begin on Mondays, and months on the 1st or on a billing day. Instants are unix time in nanoseconds.
//
// The machine provides the data of time zones, or else the program, if it imports time/tzdata. Any goroutine
// may call anything.
package calendar

import (
	"bytes"
	"maps"
	"path"
	"sync"
	"sync/atomic"
	"time"
)

// Unit is the length of a span.
type Unit uint8

// The numUnits.
const (
	Day Unit = iota
	Week
	Month
	Year
	numUnits
)

// Span is the time from Start until just before End.
type Span struct{ Start, End int64 }

// Has reports whether the span contains an instant.
func (s Span) Has(now int64) bool { return s.Start <= now && now < s.End }

// Zone is a time zone. The nil Zone is UTC. There is one for each name, so zones can be compared with ==.
type Zone struct {
	name   string
	loc    *time.Location                 // nil: this program does not know the zone, and uses UTC
	latest [numUnits]atomic.Pointer[Span] // the last results of At
	months [MaxDay]atomic.Pointer[Span]   // the last results of MonthFrom, by day
}

var utc = Zone{name: "UTC", loc: time.UTC}

// zones are those in use, by name. The map never changes; a new one replaces it.
var (
	zones   atomic.Pointer[map[string]*Zone]
	zonesMu sync.Mutex
)

func init() { zones.Store(&map[string]*Zone{utc.name: &utc}) }

// MaxName is the longest name of a zone, bytes. The longest existing one has 32.
const MaxName = 64

// Find returns the zone with a name of the IANA database, such as Europe/Berlin, or nil if this program does
// not know it.
func Find(name []byte) *Zone {
	// The folder of a machine's zones has other files too, such as localtime. Their names begin with a
	// small letter.
	if len(name) == 0 || len(name) > MaxName || name[0] < 'A' || name[0] > 'Z' || string(name) == "Local" {
		return nil
	}
	if z := (*zones.Load())[string(name)]; z != nil {
		if z.loc == nil {
			return nil
		}
		return z
	}
	if path.Clean(string(name)) != string(name) {
		return nil // Europe//Berlin is the same file, but only on machines that have the files
	}
	loc, err := time.LoadLocation(string(name))
	if err != nil {
		return nil
	}
	return registerZone(string(name), loc)
}

// Stored returns the zone with a name that was found before, perhaps by another program. If this one does not
// know it, it uses UTC. The name must not be longer than MaxName.
func Stored(name []byte) *Zone {
	if z := (*zones.Load())[string(name)]; z != nil {
		return z
	}
	if z := Find(name); z != nil {
		return z
	}
	return registerZone(string(name), nil)
}

// Suggest returns the zone that somebody probably meant with a name that Find does not know: Europe/Berlin
// for berlin or EUROPE/BERLIN, UTC for utc. It is empty if there is none.
func Suggest(name []byte) string {
	if len(name) > MaxName {
		return ""
	}
	titled := bytes.ReplaceAll(bytes.ToLower(name), []byte(" "), []byte("_"))
	for i, c := range titled {
		if 'a' <= c && c <= 'z' && (i == 0 || bytes.IndexByte([]byte("/_-"), titled[i-1]) >= 0) {
			titled[i] = c - 'a' + 'A'
		}
	}
	for _, area := range [...]string{"", "Europe/", "America/", "Asia/", "Africa/", "Australia/", "Pacific/", "Atlantic/", "Indian/"} {
		if z := Find(append([]byte(area), titled...)); z != nil {
			return z.name
		}
	}
	if z := Find(bytes.ToUpper(titled)); z != nil {
		return z.name
	}
	return ""
}

func registerZone(name string, loc *time.Location) *Zone {
	zonesMu.Lock()
	defer zonesMu.Unlock()
	all := *zones.Load()
	if z := all[name]; z != nil {
		return z
	}
	all = maps.Clone(all)
	all[name] = &Zone{name: name, loc: loc}
	zones.Store(&all)
	return all[name]
}

// String is the name.
func (z *Zone) String() string {
	if z == nil {
		return utc.name
	}
	return z.name
}

// At returns the span of a unit that contains now, not before 0. It computes a new span only if now is not in
// the last one.
func (z *Zone) At(u Unit, now int64) Span {
	if z == nil {
		z = &utc
	}
	if s := z.latest[u].Load(); s != nil && s.Has(now) {
		return *s
	}
	s := z.computeSpan(u, now)
	z.latest[u].Store(&s)
	return s
}

// MaxDay is the last day that a month can have.
const MaxDay = 31

// MonthFrom is At for months that begin on a day from 1 to MaxDay. In a month without that day they begin on its
// last: those from the 31st begin on 31 January, 28 or 29 February, 31 March and 30 April.
func (z *Zone) MonthFrom(day int, now int64) Span {
	if z == nil {
		z = &utc
	}
	if s := z.months[day-1].Load(); s != nil && s.Has(now) {
		return *s
	}
	s := z.computeMonthSpan(day, now)
	z.months[day-1].Store(&s)
	return s
}

func (z *Zone) computeMonthSpan(day int, now int64) Span {
	year, month, _ := time.Unix(0, now).In(z.location()).Date()
	begin := func(m time.Month) int64 {
		last := time.Date(year, m+1, 0, 0, 0, 0, 0, time.UTC).Day()
		return z.startOfDay(time.Date(year, m, min(day, last), 0, 0, 0, 0, time.UTC))
	}
	// The span begins in the month before, in this one, or in the next if clocks went back past its first midnight.
	for start := begin(month - 1); ; month++ {
		end := begin(month)
		if now < end {
			return Span{max(0, start), end}
		}
		start = end
	}
}

// Date is a day without a time zone, as the number 20261101.
type Date int32

// MaxDate is the last date.
const MaxDate Date = 9999_12_31

// String returns the date as 2026-11-01.
func (d Date) String() string {
	text := []byte("0000-00-00")
	for _, i := range [...]int{9, 8, 6, 5, 3, 2, 1, 0} {
		text[i], d = '0'+byte(d%10), d/10
	}
	return string(text)
}

// Next returns the day after d.
func (d Date) Next() Date {
	year, month, day := time.Date(int(d/10000), time.Month(d/100%100), int(d%100)+1, 0, 0, 0, 0, time.UTC).Date()
	return Date(year*10000 + int(month)*100 + day)
}

// Date returns the local date at an instant, unix ns.
func (z *Zone) Date(at int64) Date {
	if z == nil {
		z = &utc
	}
	year, month, day := time.Unix(0, at).In(z.location()).Date()
	return Date(year*10000 + int(month)*100 + day)
}

func (z *Zone) location() *time.Location {
	if z.loc == nil {
		return time.UTC
	}
	return z.loc
}

func (z *Zone) computeSpan(u Unit, now int64) Span {
	year, month, day := time.Unix(0, now).In(z.location()).Date()
	next := [numUnits]struct{ years, months, days int }{Day: {days: 1}, Week: {days: 7}, Month: {months: 1}, Year: {years: 1}}[u]
	switch u {
	case Week:
		day -= (int(time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Weekday()) + 6) % 7
	case Month:
		day = 1
	case Year:
		month, day = time.January, 1
	}
	// Dates are kept as times in UTC, which has every date once.
	date := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	for start := z.startOfDay(date); ; {
		date = date.AddDate(next.years, next.months, next.days)
		end := z.startOfDay(date)
		if now < end {
			return Span{max(0, start), end}
		}
		// Clocks went back past midnight, so it is the day before once more. That day is over.
		start = end
	}
}

// startOfDay returns the first instant at which clocks show a date, or a later one if the zone never had it. date
// is its midnight in UTC.
func (z *Zone) startOfDay(date time.Time) int64 {
	t := date.Add(-24 * time.Hour).In(z.location()) // no zone is that far from UTC
	for {
		_, offset := t.Zone()
		first := date.Add(-time.Duration(offset) * time.Second)
		_, change := t.ZoneBounds()
		switch {
		case !first.After(t): // the clocks were changed past midnight
			return t.UnixNano()
		case !change.After(t) || first.Before(change):
			// There may be no further change. On 31 December of leap years from 2038 on, ZoneBounds returns t
			// itself.
			return first.UnixNano()
		}
		t = change
	}
}
