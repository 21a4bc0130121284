package policy

import (
	"strings"
	"testing"
	_ "time/tzdata"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

func bytesOf(words []string) [][]byte {
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w)
	}
	return args
}

const (
	second = 1_000_000_000
	minute = 60 * second
	hour   = 60 * minute
)

func TestParse(t *testing.T) {
	for line, want := range map[string]Policy{
		"token-bucket 20 100/m":          {Kind: limit.KindBucket, Limit: limit.Params{A: 20, B: 100, C: minute}},
		"20 100/minute SHADOW":           {Kind: limit.KindBucket, Limit: limit.Params{A: 20, B: 100, C: minute}, Shadow: true},
		"Leaky-Bucket 1 0.1":             {Kind: limit.KindLeak, Limit: limit.Params{A: 1, B: 1, C: 10 * second}},
		"fixed-window 5 60":              {Kind: limit.KindFixed, Limit: limit.Params{A: 5, C: minute}},
		"SLIDING-WINDOW 5 h":             {Kind: limit.KindSliding, Limit: limit.Params{A: 5, C: hour}},
		"sliding-log 1000000 1ms":        {Kind: limit.KindLog, Limit: limit.Params{A: 1_000_000, C: 1_000_000}},
		"concurrency 3 30s":              {Kind: limit.KindLeases, Limit: limit.Params{A: 3, C: 30 * second}},
		"concurrency 9007199254740991 1": {Kind: limit.KindLeases, Limit: limit.Params{A: 1<<53 - 1, C: second}},
		"fixed-window 5 1 unit Content-Bytes fail LOCAL shadow jitter 100 ban 5 m 10m scale 1": {
			Kind: limit.KindFixed, Limit: limit.Params{A: 5, C: second},
			Unit: ContentBytes, Fail: FailLocal, Shadow: true, Jitter: 100, Scale: 1, Ban: Ban{5, minute, 10 * minute}},
		"fixed-window 5 1 SCALE 100 JITTER 0 UNIT requests": {Kind: limit.KindFixed, Limit: limit.Params{A: 5, C: second}},
		"concurrency 5 1 UNIT concurrent-requests FAIL error": {
			Kind: limit.KindLeases, Limit: limit.Params{A: 5, C: second}, Unit: ConcurrentRequests, Fail: FailError},
		"calendar-window 5 MONTH":              {Kind: limit.KindCalendar, Limit: limit.Params{A: 5, C: 30 * 24 * hour}},
		"calendar-window 5 day tz UTC":         {Kind: limit.KindCalendar, Limit: limit.Params{A: 5, C: 24 * hour}},
		"calendar-window 5 week TZ Asia/Tokyo": {Kind: limit.KindCalendar, Limit: limit.Params{A: 5, C: 7 * 24 * hour}, Zone: calendar.Find([]byte("Asia/Tokyo"))},
	} {
		want.Name = "api.v1_x-Y"
		if want.Scale == 0 {
			want.Scale = 100
		}
		got, err := Parse([]byte(want.Name), bytesOf(strings.Fields(line)))
		if err != nil {
			t.Errorf("%s: %v", line, err)
		} else if got != want {
			t.Errorf("%s:\n got %+v\nwant %+v", line, got, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	const (
		algorithms = "token-bucket, leaky-bucket, fixed-window, sliding-window, sliding-log, concurrency or calendar-window"
		units      = "want a whole number from 1 to 9007199254740991"
		period     = "want a time like 30s, 15m, 1h or 1d (a plain number is seconds), from 1ms to 73 years"
	)
	for _, c := range []struct {
		name, args string // args are separated by one blank each
		index      int
		want       string
	}{
		{"", "token-bucket 1 1", -1, "invalid policy name '': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"a:b", "token-bucket 1 1", -1, "invalid policy name 'a:b': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"a b", "token-bucket 1 1", -1, "invalid policy name 'a b': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"é", "token-bucket 1 1", -1, `invalid policy name 'é': want 1 to 64 characters of A-Z a-z 0-9 _ . -`},
		{strings.Repeat("a", 65), "token-bucket 1 1", -1, "invalid policy name '" + strings.Repeat("a", 64) + "'...: want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"Id", "token-bucket 1 1", -1, "invalid policy name 'Id': want a name other than ID and the algorithms"},
		{"Sliding-Log", "token-bucket 1 1", -1, "invalid policy name 'Sliding-Log': want a name other than ID and the algorithms"},
		{"p", "tokn-bucket 1 1", 0, "invalid algorithm 'tokn-bucket': want " + algorithms},
		{"p", "20", 0, "token-bucket must be followed by capacity and rate"},
		{"p", "-5 100/m", 0, "invalid capacity '-5': " + units},
		{"p", "20 5/x", 1, "invalid rate '5/x': want N or N/P with P like 30s, m, 1h"},
		{"p", "20 100/m quick", 2, "invalid option 'quick': want UNIT, FAIL, SHADOW, JITTER, BAN, SCALE, TZ, DAY, BORROW, HISTORY or TIER"},
		{"p", "token-bucket", 0, "token-bucket must be followed by capacity and rate"},
		{"p", "concurrency 5", 0, "concurrency must be followed by limit and ttl"},
		{"p", "token-bucket 0 1", 1, "invalid capacity '0': " + units},
		{"p", "leaky-bucket 9007199254740992 1", 1, "invalid capacity '9007199254740992': " + units},
		{"p", "token-bucket 1 5/x", 2, "invalid rate '5/x': want N or N/P with P like 30s, m, 1h"},
		{"p", "token-bucket 9007199254740991 1/w", 2, "capacity '9007199254740991' at rate '1/w' takes more than 146 years to fill: want a lower capacity or a higher rate"},
		{"p", "fixed-window -1 1", 1, "invalid limit '-1': " + units},
		{"p", "sliding-log 1000001 1", 1, "invalid limit '1000001': want a whole number from 1 to 1000000 for sliding-log"},
		{"p", "sliding-window 1 1y", 2, "invalid period '1y': " + period + "; months and years vary in length: write days (30d), or for a quota use calendar-window, like calendar-window 100 month"},
		{"p", "concurrency 0 1", 1, "invalid limit '0': " + units},
		{"p", "concurrency 1 0", 2, "invalid ttl '0': " + period},
		{"p", "concurrency 1 1 ttl", 3, "invalid option 'ttl': want UNIT, FAIL, SHADOW, JITTER, BAN, SCALE, TZ, DAY, BORROW, HISTORY or TIER"},
		{"p", "concurrency 1 1 unit bytes", 4, "invalid unit 'bytes': want requests, content-bytes or concurrent-requests"},
		{"p", "concurrency 1 1 fail default", 4, "invalid failure mode 'default': want error, open, closed or local"},
		{"p", "concurrency 1 1 jitter 101", 4, "invalid jitter '101': want a percentage from 0 to 100, without %"},
		{"p", "concurrency 1 1 shadow jitter 5%", 5, "invalid jitter '5%': want a percentage from 0 to 100, without %"},
		{"p", "concurrency 1 1 scale 0", 4, "invalid scale '0': want a percentage from 1 to 100, without %"},
		{"p", "concurrency 1 1 scale 101", 4, "invalid scale '101': want a percentage from 1 to 100, without %"},
		{"p", "concurrency 1 1 scale 356", 4, "invalid scale '356': want a percentage from 1 to 100, without %"},
		{"p", "concurrency 1 1 scale", 3, "SCALE must be followed by percent"},
		{"p", "concurrency 1 1 ban 5 1m", 3, "BAN must be followed by denials, period and duration"},
		{"p", "concurrency 1 1 ban 0 1 1", 4, "invalid ban denials '0': " + units},
		{"p", "concurrency 1 1 ban 1 0 1", 5, "invalid ban period '0': " + period},
		{"p", "concurrency 1 1 ban 1 1 SCALE", 6, "invalid ban duration 'SCALE': " + period},
		{"p", "concurrency 1 1 SHADOW jitter 5 shadow", 6, "option SHADOW is given twice"},
		{"p", "concurrency 1 1 jitter 0 JITTER 0", 5, "option JITTER is given twice"},
		{"p", "calendar-window 5 30d", 2, "invalid period '30d': want day, week, month, year or lifetime"},
		{"p", "calendar-window 5 day TZ", 3, "TZ must be followed by zone"},
		{"p", "calendar-window 5 day TZ CEST", 4, "invalid time zone 'CEST': want a name of the IANA time zone database, such as Europe/Berlin or UTC"},
		{"p", "calendar-window 5 day TZ berlin", 4, "invalid time zone 'berlin': want Europe/Berlin"},
		{"p", "fixed-window 5 1d TZ Asia/Tokyo", 3, "TZ is for calendar-window only: fixed-window does not use a time zone"},
		{"p", "concurrency 1 1 ", 3, "invalid option '': want UNIT, FAIL, SHADOW, JITTER, BAN, SCALE, TZ, DAY, BORROW, HISTORY or TIER"},
	} {
		_, err := Parse([]byte(c.name), bytesOf(strings.Split(c.args, " ")))
		if err == nil {
			t.Errorf("%s %s: no error", c.name, c.args)
		} else if err.Error() != c.want || err.Index != c.index {
			t.Errorf("%s %s:\n got %d %s\nwant %d %s", c.name, c.args, err.Index, err, c.index, c.want)
		}
	}
	if _, err := Parse([]byte("p"), nil); err == nil || err.Error() != "a policy needs an algorithm: want "+algorithms {
		t.Errorf("without arguments: %v", err)
	}
}

func TestParseInline(t *testing.T) {
	for text, want := range map[string]Policy{
		"token-bucket:20:100/m":  {Kind: limit.KindBucket, Limit: limit.Params{A: 20, B: 100, C: minute}},
		"SLIDING-log:20:1h":      {Kind: limit.KindLog, Limit: limit.Params{A: 20, C: hour}},
		"concurrency:3:30s":      {Kind: limit.KindLeases, Limit: limit.Params{A: 3, C: 30 * second}},
		"calendar-window:3:year": {Kind: limit.KindCalendar, Limit: limit.Params{A: 3, C: 365 * 24 * hour}},
		"leaky-bucket:3:7/250ms": {Kind: limit.KindLeak, Limit: limit.Params{A: 3, B: 7, C: second / 4}},
	} {
		want.Scale = 100
		got := Policy{Name: "what was there before", Ban: Ban{1, 2, 3}}
		if err := ParseInline([]byte(text), &got); err != nil || got != want {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"tokn-bucket:20:100/m":     "invalid algorithm 'tokn-bucket': want token-bucket, leaky-bucket, fixed-window, sliding-window, sliding-log, concurrency or calendar-window",
		":":                        "invalid algorithm '': want token-bucket, leaky-bucket, fixed-window, sliding-window, sliding-log, concurrency or calendar-window",
		"token-bucket":             "invalid inline policy 'token-bucket': want token-bucket:CAPACITY:RATE",
		"20:100/m":                 "invalid algorithm '20': want token-bucket, leaky-bucket, fixed-window, sliding-window, sliding-log, concurrency or calendar-window",
		"token-bucket:20":          "invalid inline policy 'token-bucket:20': want token-bucket:CAPACITY:RATE",
		"concurrency:20:1s:shadow": "invalid inline policy 'concurrency:20:1s:shadow': want concurrency:LIMIT:TTL",
		"calendar-window:20:day:Europe/Berlin": "invalid inline policy 'calendar-window:20:day:Europe/Berlin': " +
			"want calendar-window:LIMIT:PERIOD, which is in UTC; for another time zone make a policy with TZ",
		"token-bucket:20:": "invalid rate '': want N or N/P with P like 30s, m, 1h",
		"fixed-window::1s": "invalid limit '': want a whole number from 1 to 9007199254740991",
	} {
		before := Policy{Name: "before"}
		p := before
		err := ParseInline([]byte(text), &p)
		if err == nil || err.Error() != want || err.Index != -1 {
			t.Errorf("%s:\n got %v\nwant %s", text, err, want)
		}
		if p != before {
			t.Errorf("%s: the policy was changed to %+v", text, p)
		}
	}
}

// Inline policies are read for every decision.
func TestParseInlineDoesNotAllocate(t *testing.T) {
	var p Policy
	for _, text := range [][]byte{[]byte("token-bucket:20:100/m"), []byte("sliding-log:20:1h"), []byte("calendar-window:3:month")} {
		n := testing.AllocsPerRun(100, func() {
			if !IsInline(text) || ParseInline(text, &p) != nil {
				t.Fatalf("%s is not read", text)
			}
		})
		if n != 0 {
			t.Errorf("%s: %v allocations", text, n)
		}
	}
}

// An error outlives the buffer its argument was read into, and does not keep a
// large one.
func TestErrorKeepsItsArgument(t *testing.T) {
	arg := []byte("x\r\n'\\\t\x00" + strings.Repeat("y", 1000))
	err := CheckName(arg)
	clear(arg)
	want := `invalid policy name 'x\r\n\'\\\t\x00` + strings.Repeat("y", 49) + "'...: want 1 to 64 characters of A-Z a-z 0-9 _ . -"
	if err.Error() != want || cap(err.Arg) > 200 {
		t.Errorf("got %s\nwant %s\n%d bytes are kept", err, want, cap(err.Arg))
	}
}

func FuzzParseInline(f *testing.F) {
	for _, s := range []string{"token-bucket:20:100/m", "concurrency:3:30s", "sliding-log:1:1.5", "a::", "leaky-bucket:1:0.000000001/9w"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var p Policy
		if err := ParseInline(b, &p); err != nil {
			if text := err.Error(); strings.ContainsAny(text, "\r\n") || len(text) > 300 {
				t.Errorf("an error that is no short line: %q", text)
			}
			return
		}
		if err := p.Check(); err != nil {
			t.Fatalf("%q is accepted, but %v", b, err)
		}
		again := Policy{}
		if err := ParseInline([]byte(strings.Join(p.Words(), ":")), &again); err != nil || again != p {
			t.Fatalf("%q is written as %q: %+v, %v", b, p.Words(), again, err)
		}
	})
}

func TestParseOverride(t *testing.T) {
	month := Policy{Name: "p", Kind: limit.KindCalendar, Limit: limit.Params{A: 5, C: 30 * 24 * hour}, Scale: 100}
	bucket := Policy{Name: "p", Kind: limit.KindBucket, Limit: limit.Params{A: 5, B: 1, C: second}, Scale: 100}
	tokyo := calendar.Find([]byte("Asia/Tokyo"))
	for _, c := range []struct {
		p      *Policy
		args   string
		want   Override
		length int64
		err    string
	}{
		{&month, "9 day", Override{Rule: OtherLimit, Limit: limit.Params{A: 9, C: 24 * hour}}, 0, ""},
		{&month, "9 month note x TZ Asia/Tokyo for 1h", Override{Rule: OtherLimit, Limit: limit.Params{A: 9, C: 30 * 24 * hour}, Zone: tokyo, Note: "x"}, hour, ""},
		{&month, "9 1d", Override{}, 0, "invalid period '1d': want day, week, month, year or lifetime"},
		{&month, "9 day TZ tokyo", Override{}, 0, "invalid time zone 'tokyo': want Asia/Tokyo"},
		{&month, "9 day TZ UTC tz UTC", Override{}, 0, "option TZ is given twice"},
		{&month, "9 day TZ", Override{}, 0, "TZ must be followed by zone"},
		{&month, "9 day SHADOW", Override{}, 0, "invalid option 'SHADOW': want FOR, NOTE, TZ, DAY or KEEPBLOCK"},
		{&month, "BLOCK TZ UTC", Override{}, 0, "invalid option 'TZ': want FOR, NOTE or KEEPBLOCK"},
		{&bucket, "9 1/s TZ UTC", Override{}, 0, "invalid option 'TZ': want FOR, NOTE or KEEPBLOCK"},
		{&bucket, "BLOCK FOR x", Override{}, 0, "invalid time after FOR 'x': want " + wantPeriod},
	} {
		r, err := ParseOverrideRequest(c.p, bytesOf(strings.Fields(c.args)))
		got, length := r.Override, r.Length
		switch {
		case c.err != "" && (err == nil || err.Error() != c.err), c.err == "" && err != nil:
			t.Errorf("%s: %v, want %s", c.args, err, c.err)
		case err == nil && (got != c.want || length != c.length):
			t.Errorf("%s: %+v for %d", c.args, got, length)
		case err == nil:
			var again Override
			if note, ok := again.Decode(got.Append(nil, 0), c.p); !ok || string(note) != got.Note || again.Zone != got.Zone || again.Limit != got.Limit {
				t.Errorf("%s: stored, it is %+v", c.args, again)
			}
		}
	}
}
