package limit

import (
	"testing"

	"pgregory.net/rapid"
)

// A calendar window decides as a fixed window does that begins and ends at the same instants, also under a scale and
// with refunds.
func TestCalendarWindowsDecideAsFixedOnes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		period := rapid.Int64Range(1, 1000).Draw(t, "period") * second
		most := around(1, MaxUnits, 1, 10).Draw(t, "limit")
		now := rapid.Int64Range(0, MaxTime).Draw(t, "now")
		var fixed, calendar Value
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			now = min(MaxTime, now+rapid.SampledFrom([]int64{0, 0, 0, 1, second, period - now%period - 1, period - now%period, period}).Draw(t, "step"))
			for _, v := range []*Value{&fixed, &calendar} {
				if v.Expiry() <= now {
					*v = Value{}
				}
			}
			if rapid.IntRange(0, 4).Draw(t, "other limit") == 0 {
				most = around(1, MaxUnits, most/2+1, min(most, MaxUnits/2)*2).Draw(t, "limit")
			}
			cost := around(0, MaxUnits, 1, most, most/2).Draw(t, "cost")
			if fixed.Kind != None && rapid.IntRange(0, 4).Draw(t, "refund") == 0 {
				of := Taken{Age: rapid.Int64Range(0, 2*period).Draw(t, "age"), Units: cost}
				want, stored := fixed.Refund(cost, of, nil, now)
				if got, store := calendar.Refund(cost, of, nil, now); got != want || store != stored {
					t.Fatalf("refund of %d: %+v %v, want %+v %v", cost, got, store, want, stored)
				}
				continue
			}
			f := Request{Kind: KindFixed, Limit: Params{A: most, C: period}, Admit: rapid.Int64Range(1, most).Draw(t, "admit"), Cost: cost,
				Mode: rapid.SampledFrom([]Mode{Consume, Peek, Force, AtMost}).Draw(t, "mode")}
			c, start := f, now-now%period
			c.Kind, c.Limit = KindCalendar, CalendarLimit{most, start, start + period}.Params()
			want, stored, _ := f.Decide(&fixed, nil, now)
			got, store, err := c.Decide(&calendar, nil, now)
			if got != want || store != stored || c.Reduced != f.Reduced || err != nil {
				t.Fatalf("%+v:\n got %+v %v %v\nwant %+v %v %v", f, got, store, c.Reduced, want, stored, f.Reduced)
			}
			if calendar.Kind != None {
				if err := calendar.Valid(); err != nil || calendar.Expiry() != fixed.Expiry() || calendar.Look(now) != fixed.Look(now) {
					t.Fatalf("%v: %+v is not as %+v", err, calendar, fixed)
				}
			}
		}
	})
}

// After a change of the window what a key has used goes on counting, unless the old window is over.
func TestCalendarWindowsAreConverted(t *testing.T) {
	const day = 24 * hour
	month := CalendarLimit{Limit: 10, Start: 100 * day, End: 131 * day}
	for what, c := range map[string]struct {
		start, end int64
		now        int64
		want       int64
	}{
		"another limit":                              {100 * day, 131 * day, 120 * day, 7},
		"months begin earlier":                       {100*day - 6*hour, 131*day - 6*hour, 120 * day, 7},
		"months begin later":                         {100*day + 6*hour, 131*day + 6*hour, 120 * day, 7},
		"the next month has begun already":           {131*day - 6*hour, 159*day - 6*hour, 131*day - hour, 0},
		"the month is over, there it would go on":    {100*day + 6*hour, 131*day + 6*hour, 131 * day, 0},
		"a billing day that has just passed":         {125 * day, 156 * day, 126 * day, 7},
		"the last day is the billing day, and short": {130*day + hour, 159 * day, 131*day - hour, 7},
		"a day of the month, instead of the month":   {120 * day, 121 * day, 120 * day, 7},
		"the year of the month":                      {0, 365 * day, 120 * day, 7},
	} {
		if got := (CalendarLimit{Limit: 10, Start: c.start, End: c.end}).Convert(7, month, c.now); got != c.want {
			t.Errorf("%s: %d units count, want %d", what, got, c.want)
		}
	}
}
