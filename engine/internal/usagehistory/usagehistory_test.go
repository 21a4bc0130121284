package usagehistory

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// nth is the change that records the period from 10n to 10n+10 seconds.
func nth(n int64) []byte {
	p := Period{Start: 10 * n * second, End: 10 * (n + 1) * second, Date: 1970_01_01, Limit: 9, Used: n, Exempt: 1}
	return (&Head{Expires: 99 * second, Epoch: 5, Opened: p.Start, Keep: 2, Period: p}).AppendChange(nil)
}

func fourPeriods() *Ledger {
	l := new(Ledger)
	for n := range int64(4) {
		l.Change(&limit.Change{Data: nth(n + 1)})
	}
	return l
}

// Whatever change is accepted leaves a ledger that can be stored and read again, and leaves its copies alone.
func FuzzLedger(f *testing.F) {
	for n := range int64(7) {
		f.Add(fourPeriods().Append(nil), nth(n))
	}
	f.Fuzz(func(t *testing.T, stored, change []byte) {
		var l, before, again Ledger
		c := &limit.Change{Data: change}
		if _, err := l.Decode(stored); err != nil || l.Valid(limit.Params{}) != nil || l.CanChange(c) != nil {
			return
		}
		l.CopyTo(&before)
		past := slices.Clone(l.past)
		l.Change(c)
		rest, err := again.Decode(l.Append(nil))
		if err != nil || len(rest) > 0 || again.Valid(limit.Params{}) != nil || again.Head != l.Head || !slices.Equal(again.past, l.past) {
			t.Fatalf("%+v is read as %+v, %v", l, again, err)
		}
		if !slices.Equal(before.past, past) || l.Bytes() > before.Bytes()+before.GrowBy(c) {
			t.Fatalf("the copy %+v has changed, or %+v has grown too much", before, l)
		}
	})
}

func TestOnlyAWholeLedgerIsRead(t *testing.T) {
	whole := fourPeriods().Append(nil)
	for n := range len(whole) + 1 {
		if _, err := new(Ledger).Decode(whole[:n]); (err == nil) != (n == len(whole)) {
			t.Errorf("%d of %d bytes: %v", n, len(whole), err)
		}
	}
}

func TestRewindForgetsTheFuture(t *testing.T) {
	l := fourPeriods()
	for _, c := range []struct{ to, periods, units, epoch int64 }{{45, 3, 6, 5}, {35, 2, 3, 0}, {5, 0, 0, 0}} {
		l.Rewind(c.to * second)
		if periods, units := l.After(0); periods != c.periods || units != c.units || l.Epoch != c.epoch || l.Valid(limit.Params{}) != nil {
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
