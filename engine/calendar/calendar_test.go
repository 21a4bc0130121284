package calendar

import (
	"math/rand/v2"
	"testing"
	"time"
	_ "time/tzdata"
)

// zoneNames are those that clocks changed at midnight in, went past it, or left out a day, and some others.
var zoneNames = []string{
	"UTC", "Europe/Berlin", "America/New_York", "America/Havana", "Asia/Beirut", "Africa/Cairo", "America/Asuncion",
	"America/St_Johns", "America/Sao_Paulo", "Asia/Gaza", "Asia/Tehran", "Asia/Amman", "Atlantic/Azores", "America/Scoresbysund",
	"Pacific/Apia", "Pacific/Kiritimati", "Pacific/Kwajalein", "Pacific/Chatham", "Australia/Lord_Howe", "Asia/Kathmandu", "Africa/Casablanca",
}

// period numbers the spans of a unit by a date.
func period(u Unit, date time.Time) int {
	switch u {
	case Week:
		year, week := date.ISOWeek()
		return year*100 + week
	case Month:
		return date.Year()*100 + int(date.Month())
	case Year:
		return date.Year()
	}
	return date.Year()*1000 + date.YearDay()
}

// reached is the latest date that clocks have shown by now: they may have gone back since. It is found by looking at
// the clock of every minute since two hours ago. Clocks never went back by more since 1970, and changed at full minutes.
func reached(place *time.Location, now int64) time.Time {
	lookBack := 2 * time.Hour
	_, offset := time.Unix(0, now).In(place).Zone()
	_, earlierOffset := time.Unix(0, now).Add(-lookBack - time.Minute).In(place).Zone()
	if offset == earlierOffset { // no zone changed its clocks twice within two hours
		lookBack = 0
	}
	latest := time.Time{}
	for ago := lookBack; ago >= 0; ago -= time.Minute {
		t := time.Unix(0, now).Add(-ago)
		if ago > 0 {
			t = t.Truncate(time.Minute)
		}
		year, month, day := t.In(place).Date()
		if date := time.Date(year, month, day, 0, 0, 0, 0, time.UTC); date.After(latest) {
			latest = date
		}
	}
	return latest
}

// The span around any instant has all of its period that clocks have shown, and nothing else.
func TestSpansAreThoseThatClocksShow(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	from, to := time.Date(1972, 2, 1, 0, 0, 0, 0, time.UTC), time.Date(2060, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, name := range zoneNames {
		place, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		// Around each change of the clocks, and anywhere.
		var instants []int64
		for at := from.In(place); at.Before(to); {
			_, change := at.ZoneBounds()
			if change.IsZero() {
				break
			}
			if !change.After(at) {
				change = at.Add(48 * time.Hour) // see startOfDay
			}
			at = change
			near := []time.Duration{-1, 0, time.Duration(random.Int64N(int64(48*time.Hour))) - 24*time.Hour}
			instants = append(instants, change.Add(near[random.IntN(len(near))]).UnixNano())
		}
		for range 50 {
			instants = append(instants, from.UnixNano()+random.Int64N(int64(to.Sub(from))))
		}
		z := Find([]byte(name))
		for _, now := range instants {
			for u := range numUnits {
				s := z.At(u, now)
				here := period(u, reached(place, now))
				if !s.Has(now) || period(u, reached(place, s.Start)) != here || period(u, reached(place, s.End-1)) != here ||
					period(u, reached(place, s.Start-1)) >= here || period(u, reached(place, s.End)) <= here {
					t.Fatalf("%s: unit %d around %v is from %v to %v", name, u, time.Unix(0, now).In(place),
						time.Unix(0, s.Start).In(place), time.Unix(0, s.End).In(place))
				}
				if before, after := z.At(u, s.Start-1), z.At(u, s.End); before.End != s.Start || after.Start != s.End {
					t.Fatalf("%s: unit %d from %v to %v is between %v and %v", name, u, s.Start, s.End, before, after)
				}
			}
		}
	}
}

func TestSpansOfSpecialDays(t *testing.T) {
	for _, c := range []struct {
		zone, now  string
		unit       Unit
		start, end string
	}{
		{"UTC", "2026-12-23T12:00:00Z", Week, "2026-12-21T00:00:00Z", "2026-12-28T00:00:00Z"},
		{"Europe/Berlin", "2026-03-29T12:00:00Z", Day, "2026-03-28T23:00:00Z", "2026-03-29T22:00:00Z"},    // 23 hours
		{"Europe/Berlin", "2026-10-25T12:00:00Z", Day, "2026-10-24T22:00:00Z", "2026-10-25T23:00:00Z"},    // 25 hours
		{"Europe/Berlin", "2026-12-31T23:30:00Z", Year, "2026-12-31T23:00:00Z", "2027-12-31T23:00:00Z"},   // it is 2027 there
		{"America/Havana", "2024-03-10T12:00:00Z", Day, "2024-03-10T05:00:00Z", "2024-03-11T04:00:00Z"},   // begins at 01:00
		{"America/Havana", "2024-11-03T12:00:00Z", Day, "2024-11-03T04:00:00Z", "2024-11-04T05:00:00Z"},   // has 00:00 twice
		{"America/St_Johns", "2010-11-07T02:45:00Z", Day, "2010-11-07T02:30:00Z", "2010-11-08T03:30:00Z"}, // back to 23:01 after one minute
		{"Pacific/Apia", "2011-12-30T09:00:00Z", Day, "2011-12-29T10:00:00Z", "2011-12-30T10:00:00Z"},     // the 29th, and then the 31st
		{"Pacific/Apia", "2011-12-30T10:00:00Z", Day, "2011-12-30T10:00:00Z", "2011-12-31T10:00:00Z"},
		{"Pacific/Apia", "2011-12-30T10:00:00Z", Week, "2011-12-26T10:00:00Z", "2012-01-01T10:00:00Z"}, // six days
		{"Asia/Kolkata", "1970-01-01T00:00:00Z", Month, "1970-01-01T00:00:00Z", "1970-01-31T18:30:00Z"},
	} {
		at := func(s string) int64 {
			at, err := time.Parse(time.RFC3339, s)
			if err != nil {
				t.Fatal(err)
			}
			return at.UnixNano()
		}
		if got, want := Find([]byte(c.zone)).At(c.unit, at(c.now)), (Span{at(c.start), at(c.end)}); got != want {
			t.Errorf("%s at %s: from %v to %v, want %s to %s", c.zone, c.now, time.Unix(0, got.Start).UTC(), time.Unix(0, got.End).UTC(), c.start, c.end)
		}
	}
}

func TestNames(t *testing.T) {
	for _, name := range []string{"", "Local", "localtime", "posixrules", "posix/Europe/Berlin", "europe/berlin", "Europe", "Europe/Bonn", "../UTC", "Europe/../UTC", "Europe//Berlin", "Europe/./Berlin", "+01:00", "Europe/Berlin\x00"} {
		if z := Find([]byte(name)); z != nil {
			t.Errorf("%q is the zone %v", name, z)
		}
	}
	berlin := Find([]byte("Europe/Berlin"))
	if berlin == nil || berlin != Find([]byte("Europe/Berlin")) || berlin != Stored([]byte("Europe/Berlin")) || berlin.String() != "Europe/Berlin" {
		t.Errorf("there are several zones of one name, or none: %v", berlin)
	}
	moon := Stored([]byte("Moon/Tranquility"))
	if moon.String() != "Moon/Tranquility" || moon != Stored([]byte("Moon/Tranquility")) || moon.At(Year, 0) != (*Zone)(nil).At(Year, 0) {
		t.Errorf("an unknown zone that is stored is not kept by name, with the spans of UTC: %v", moon)
	}
	if z := Find([]byte("Moon/Tranquility")); z != nil {
		t.Errorf("once stored, an unknown zone passes as the zone %v", z)
	}
}

func TestSuggestions(t *testing.T) {
	for name, want := range map[string]string{
		"berlin": "Europe/Berlin", "EUROPE/BERLIN": "Europe/Berlin", "new york": "America/New_York", "utc": "UTC", "cet": "CET",
		"Europe/Bonn": "", "": "", "../utc": "", "+02:00": "", "é": "",
	} {
		if got := Suggest([]byte(name)); got != want {
			t.Errorf("for %q: %q, want %q", name, got, want)
		}
	}
}

func TestNothingIsAllocatedWithinASpan(t *testing.T) {
	name, now := []byte("Europe/Berlin"), int64(1_790_000_000_000_000_000)
	Stored(name).At(Month, now)
	if n := testing.AllocsPerRun(100, func() { Stored(name).At(Month, now) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
