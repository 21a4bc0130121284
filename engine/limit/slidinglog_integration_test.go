//go:build integration && !race

package limit

import "testing"

// TestLogBounds fails when a log takes more entries than it may, refuses what
// needs no new entry, or counts entries that have left.
func TestLogBounds(t *testing.T) {
	l := WindowLimit{MaxLogLimit, hour}
	g := new(Log)
	const start = int64(1_764_500_000_000_000_000)
	for i := range int64(MaxLogEntries) {
		c, res, err := l.DecideLog(g, 1, Force, start+i)
		if err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		if want := int64(MaxLogLimit - 1 - i); res.Remaining != want {
			t.Fatalf("entry %d: remaining %d, want %d", i, res.Remaining, want)
		}
		g.Apply(c)
	}
	if g.Len() != MaxLogEntries || g.Bytes() > MaxLogEntries*16+logBytes {
		t.Fatalf("%d entries take %d bytes", g.Len(), g.Bytes())
	}
	last := start + MaxLogEntries - 1
	if c, res, err := l.DecideLog(g, 1, Force, last+1); err != nil || c != (LogChange{At: last, Cost: 1}) || res.Remaining != -MaxLogLimit-1 {
		t.Errorf("one entry too many: %+v, %+v, %v", c, res, err)
	}
	// The same time needs no entry, a look and a refusal neither.
	if c, _, err := l.DecideLog(g, 5, Force, last); err != nil || c.Cost != 5 || g.GrowBytes(c) != 0 {
		t.Errorf("at the time of the newest entry: %+v, %v", c, err)
	}
	for _, m := range []Mode{Peek, Consume} {
		c, res, err := l.DecideLog(g, 1, m, last+1)
		// The entry whose leaving makes room is the millionth and first, a
		// million ns ago.
		want := Result{Limit: MaxLogLimit, Remaining: -MaxLogLimit, WaitMs: 3_599_999, ResetMs: 3_600_000}
		if err != nil || c != (LogChange{}) || res != want {
			t.Errorf("mode %d: %+v, %+v, %v", m, c, res, err)
		}
	}
	// One has left: there is room for one.
	c, res, err := l.DecideLog(g, 1, Force, start+l.Period)
	if err != nil || c.Drop != 1 || res.Remaining != -MaxLogLimit {
		t.Errorf("after the oldest has left: %+v, %+v, %v", c, res, err)
	}
	if c, _, err := l.DecideLog(g, 1, Force, start+l.Period-1); err != nil || c.At != last {
		t.Errorf("just before the oldest leaves: %+v, %v", c, err)
	}
	// FORCE's bound on the sum.
	g.Apply(LogChange{Drop: g.Len()})
	if g.Bytes() != logBytes+minEntries*16 {
		t.Errorf("an empty log keeps %d bytes", g.Bytes())
	}
	for i := range int64(2) {
		c, res, _ = l.DecideLog(g, MaxUnits, Force, start+i)
		g.Apply(c)
	}
	if g.Total() != MaxLogLimit+MaxUnits || res.Forgotten != MaxUnits-MaxLogLimit || res.Remaining != -MaxUnits {
		t.Errorf("total %d, %+v", g.Total(), res)
	}
	c, res, _ = l.DecideLog(g, 7, Force, start+2)
	if c != (LogChange{}) || res.Forgotten != 7 {
		t.Errorf("at the bound: %+v, %+v", c, res)
	}
	if l.LiveLog(g, start+l.Period-1) != 2 || l.LiveLog(g, start+l.Period) != 1 || l.LiveLog(g, start+l.Period+1) != 0 {
		t.Error("LiveLog counts what does not")
	}
}
