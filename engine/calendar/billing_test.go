package calendar

import (
	"math/rand/v2"
	"testing"
	"time"
)

// billingMonth numbers the month from a billing day that a date is in. It walks back, a day at a time, to a date that
// is the billing day, or the last of a month that never reached it.
func billingMonth(day int, date time.Time) int {
	for date.Day() != day && (date.Day() > day || date.AddDate(0, 0, 1).Day() != 1) {
		date = date.AddDate(0, 0, -1)
	}
	return date.Year()*12 + int(date.Month())
}

// The month from any billing day has all the dates of it that clocks have shown, and nothing else.
func TestBillingMonthsAreThoseThatClocksShow(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	from, to := time.Date(1972, 4, 1, 0, 0, 0, 0, time.UTC), time.Date(2104, 6, 1, 0, 0, 0, 0, time.UTC)
	for _, name := range zoneNames {
		place, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		z := Find([]byte(name))
		check := func(day int, now int64) {
			t.Helper()
			month := func(at int64) int { return billingMonth(day, reached(place, at)) }
			s, here := z.MonthFrom(day, now), month(now)
			if !s.Has(now) || month(s.Start) != here || month(s.End-1) != here || month(s.Start-1) != here-1 || month(s.End) != here+1 {
				t.Fatalf("%s: the month from day %d around %v is from %v to %v", name, day, time.Unix(0, now).In(place),
					time.Unix(0, s.Start).In(place), time.Unix(0, s.End).In(place))
			}
			if before, after := z.MonthFrom(day, s.Start-1), z.MonthFrom(day, s.End); before.End != s.Start || after.Start != s.End {
				t.Fatalf("%s: the month from day %d, %v, is between %v and %v", name, day, s, before, after)
			}
		}
		for range 30 {
			at := from.Add(time.Duration(random.Int64N(int64(to.Sub(from))))).In(place)
			check(1+random.IntN(MaxDay), at.UnixNano())
			check(28+random.IntN(4), time.Date(at.Year()+1, time.February, 27+random.IntN(4), at.Hour(), 0, 0, 0, place).UnixNano())
			// The billing day is the one on which clocks change.
			if _, change := at.ZoneBounds(); !change.IsZero() {
				check(change.Add(time.Duration(random.IntN(3)-1)*time.Hour).Day(), change.UnixNano()-random.Int64N(2))
			}
		}
	}
}

func TestBillingMonthsOfSpecialDays(t *testing.T) {
	for _, c := range []struct {
		zone            string
		day             int
		now, start, end string
	}{
		{"UTC", 31, "2027-02-27T23:59:59Z", "2027-01-31T00:00:00Z", "2027-02-28T00:00:00Z"},
		{"UTC", 31, "2027-02-28T00:00:00Z", "2027-02-28T00:00:00Z", "2027-03-31T00:00:00Z"},
		{"UTC", 31, "2027-04-01T00:00:00Z", "2027-03-31T00:00:00Z", "2027-04-30T00:00:00Z"},
		{"UTC", 30, "2028-02-28T12:00:00Z", "2028-01-30T00:00:00Z", "2028-02-29T00:00:00Z"}, // a leap year
		{"UTC", 29, "2100-02-28T12:00:00Z", "2100-02-28T00:00:00Z", "2100-03-29T00:00:00Z"}, // none
		{"UTC", 15, "2027-01-01T00:00:00Z", "2026-12-15T00:00:00Z", "2027-01-15T00:00:00Z"},
		{"UTC", 15, "1970-01-01T00:00:00Z", "1970-01-01T00:00:00Z", "1970-01-15T00:00:00Z"},
		{"America/Havana", 10, "2024-03-10T12:00:00Z", "2024-03-10T05:00:00Z", "2024-04-10T04:00:00Z"},  // begins at 01:00
		{"America/Havana", 3, "2024-11-03T04:30:00Z", "2024-11-03T04:00:00Z", "2024-12-03T05:00:00Z"},   // has 00:00 twice
		{"America/St_Johns", 1, "2009-11-01T02:45:00Z", "2009-11-01T02:30:00Z", "2009-12-01T03:30:00Z"}, // back to October
		{"Pacific/Apia", 30, "2011-12-30T10:00:00Z", "2011-12-30T10:00:00Z", "2012-01-29T10:00:00Z"},    // there was no 30th
	} {
		at := func(s string) int64 {
			at, err := time.Parse(time.RFC3339, s)
			if err != nil {
				t.Fatal(err)
			}
			return at.UnixNano()
		}
		if got, want := Find([]byte(c.zone)).MonthFrom(c.day, at(c.now)), (Span{at(c.start), at(c.end)}); got != want {
			t.Errorf("%+v: from %v to %v", c, time.Unix(0, got.Start).UTC(), time.Unix(0, got.End).UTC())
		}
	}
}
