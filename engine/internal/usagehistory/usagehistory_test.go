package usagehistory

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// nth is the change that records the period from 10n to 10n+10 seconds.
func nth(n int64, itemized bool) []byte {
	p := Period{Start: 10 * n * second, End: 10 * (n + 1) * second, Date: 1970_01_01, Limit: 9, Used: n, Exempt: 1, Itemized: itemized}
	if itemized {
		p.Overage = n / 3
		p.Settled = n - 1
	}
	return (&Head{Expires: 99 * second, Epoch: 5, Opened: p.Start, Keep: 2, Period: p}).AppendChange(nil)
}

func fourPeriods(itemized bool) *Stored {
	s := new(Stored)
	for n := range int64(4) {
		s.Change(&limit.Change{Data: nth(n+1, itemized)})
	}
	return s
}

func periodsOf(s *Stored) []Period {
	var l Ledger
	s.Unpack(&l)
	return append(l.AppendPast(nil), l.Period)
}

func checkRoundTrip(t *testing.T, s *Stored) {
	t.Helper()
	var again Stored
	encoded := s.Append(nil)
	rest, err := again.Decode(encoded)
	if err != nil || len(rest) > 0 || again.Valid(limit.Params{}) != nil {
		t.Fatalf("%+v cannot be read: %v", periodsOf(s), err)
	}
	if again.Head() != s.Head() || !slices.Equal(again.past.records(), s.past.records()) || !slices.Equal(periodsOf(&again), periodsOf(s)) {
		t.Fatalf("%+v is read as %+v", periodsOf(s), periodsOf(&again))
	}
	level := policy.ReceiptsLevel
	if slices.ContainsFunc(periodsOf(s), func(p Period) bool { return p.Itemized }) {
		level = policy.OverageLevel
	}
	if s.Level() != level || s.LevelOf(encoded) != level {
		t.Fatalf("%+v has the levels %d and %d", periodsOf(s), s.Level(), s.LevelOf(encoded))
	}
}

// Whatever change is accepted leaves a ledger that can be stored and read again, and leaves its copies alone.
func FuzzLedger(f *testing.F) {
	for n := range int64(28) {
		f.Add(fourPeriods(n&1 == 0).Append(nil), nth(n/4, n&2 == 0))
	}
	f.Fuzz(func(t *testing.T, stored, change []byte) {
		var s, before Stored
		c := &limit.Change{Data: change}
		if _, err := s.Decode(stored); err != nil || s.Valid(limit.Params{}) != nil || s.CanChange(c) != nil {
			return
		}
		s.CopyTo(&before)
		encoded := s.Append(nil)
		s.Change(c)
		checkRoundTrip(t, &s)
		if !bytes.Equal(before.Append(nil), encoded) || s.Bytes() > before.Bytes()+before.GrowBy(c) {
			t.Fatalf("the copy %+v has changed, or %+v has grown too much", periodsOf(&before), periodsOf(&s))
		}
	})
}

// randomPeriod returns a period of one second whose numbers are often at their bounds.
func randomPeriod(r *rand.Rand, start int64) Period {
	upTo := func(most int64) int64 { return []int64{0, most, r.Int64N(most + 1)}[r.IntN(3)] }
	p := Period{Start: start, End: start + second, Date: calendar.MaxDate, LastDay: 2030_01_31, Limit: 1, Used: upTo(MaxUsed)}
	p.Exempt = upTo(p.Used)
	p.Itemized = r.IntN(2) == 0
	if p.Itemized {
		p.Forgiven = r.IntN(4) == 0
		p.Limit = upTo(limit.MaxUnits)
		p.Granted = upTo(limit.MaxUnits)
		p.Carried = upTo(limit.MaxUnits)
		p.Overage = upTo(p.Used - p.Exempt)
		p.Settled = upTo(p.Used+1) - 1
	}
	Add(&p, (1-2*r.Int64N(2))*upTo(limit.MaxUnits), r.IntN(2) == 0)
	return p
}

func TestChangesAndTailsKeepEveryNumber(t *testing.T) {
	for _, keep := range []int{0, 2, 9, MaxKeep} {
		r := rand.New(rand.NewPCG(1, uint64(keep)))
		var s, replica Stored
		var want []Period
		for step := range int64(200) {
			at := len(want)
			if at > 0 && r.IntN(2) == 0 {
				at = r.IntN(at)
			} else {
				want = append(want, Period{Start: (limit.MaxBan/second - 200 + step) * second})
			}
			want[at] = randomPeriod(r, want[at].Start)
			h := Head{Opened: step, Keep: int64(keep), Period: want[at]}
			want = want[max(len(want)-keep-1, 0):]
			changed := s.ChangeTail(&limit.Change{Data: h.AppendChange(nil)}, 0)
			checkRoundTrip(t, &s)
			replicateTail(t, &s, &replica, changed)
			if !slices.Equal(periodsOf(&s), want) || !bytes.Equal(replica.Append(nil), s.Append(nil)) {
				t.Fatalf("keep %d, step %d: %+v, and by tails %+v, want %+v", keep, step, periodsOf(&s), periodsOf(&replica), want)
			}
		}
	}
}

func replicateTail(t *testing.T, from, to *Stored, changed int) {
	encoded, ok := from.AppendTail(nil, changed)
	if !ok {
		from.CopyTo(to)
		return
	}
	r := fields.Reader{Rest: encoded}
	oldest := r.Number(limit.MaxBan)
	var tail Stored
	if _, err := tail.Decode(r.Rest); err != nil {
		t.Fatal(err)
	}
	to.Splice(&tail, oldest)
}

func TestALedgerThatIsNotItemizedKeepsItsReleasedForm(t *testing.T) {
	const want = "80bcf0e6f0020580a0be81950102283285b3b2090009040102141e85b3b209000902018090dfc04a1e2885b3b2090009030180d88ee16f"
	if got := hex.EncodeToString(fourPeriods(false).Append(nil)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Otherwise an upgrade could fill the memory.
func TestOnlyGrantsAndOverageTakeMoreMemory(t *testing.T) {
	const releasedBytes = 112 + 2*56
	plain := fourPeriods(false).Bytes()
	withOneOverage := fourPeriods(true).Bytes()
	if plain > releasedBytes || withOneOverage != plain+sumsBytes {
		t.Errorf("%d and %d bytes", plain, withOneOverage)
	}
}

func TestOnlyAWholeLedgerIsRead(t *testing.T) {
	for _, itemized := range []bool{false, true} {
		whole := fourPeriods(itemized).Append(nil)
		for n := range len(whole) + 1 {
			if _, err := new(Stored).Decode(whole[:n]); (err == nil) != (n == len(whole)) {
				t.Errorf("%d of %d bytes: %v", n, len(whole), err)
			}
		}
	}
}

func TestResetClockMovesAllSumsBack(t *testing.T) {
	for itemized, settled := range map[bool]int64{true: 5, false: -1} {
		s := fourPeriods(true)
		s.Change(&limit.Change{Data: nth(4, itemized)})
		overage := 1 + s.Head().Period.Overage
		var l Ledger
		s.Unpack(&l)
		l.Period.Start += 100 * second
		l.Period.End += 100 * second
		l.ResetClock(35*second, func(t int64) int64 { return t })
		if p := l.Period; p.Used != 7 || p.Exempt != 2 || p.Overage != overage || p.Settled != settled {
			t.Errorf("itemized %v: %+v", itemized, p)
		}
	}
}

func TestRewindForgetsTheFuture(t *testing.T) {
	s := fourPeriods(true)
	var l Ledger
	s.Unpack(&l)
	for _, c := range []struct{ to, periods, units, epoch int64 }{{45, 3, 6, 5}, {35, 2, 3, 0}, {5, 0, 0, 0}} {
		l.Rewind(c.to * second)
		s.Pack(&l)
		if periods, units := l.After(0); periods != c.periods || units != c.units || l.Epoch != c.epoch || s.Valid(limit.Params{}) != nil {
			t.Errorf("%+v: %+v", c, l)
		}
	}
}

func TestUsageStaysInBounds(t *testing.T) {
	p := Period{Used: MaxUsed - 1, Exempt: 5}
	Add(&p, limit.MaxUnits, true)
	if p != (Period{Used: MaxUsed, Exempt: 6}) {
		t.Errorf("above: %+v", p)
	}
	Add(&p, -MaxUsed, false)
	if p != (Period{Used: 6, Exempt: 6}) {
		t.Errorf("below: %+v", p)
	}
}
