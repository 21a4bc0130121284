package engine

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/gap"
)

func TestGapsAreBoundedAndLoseNoTime(t *testing.T) {
	ks, err := New(Options{MaxMemory: 1})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(1000 * minuteNs)
	defer tx.End()
	gaps := GapsOf(tx)
	crash := func(n int64) gap.Gap {
		return gap.Gap{Cause: gap.Crash, From: n * minuteNs, To: n*minuteNs + secondNs, DB: gap.AllDatabases}
	}
	const accepted = 50
	for n := int64(1); n <= 3*maxGaps; n++ {
		gaps.Add(crash(n))
		if n == accepted && (!gaps.Accept(crash(n).ID(), "") || gaps.Accept(crash(n).ID(), "")) {
			t.Error("only the first acceptance must count")
		}
	}
	all := gaps.All()
	if len(all) != maxGaps {
		t.Errorf("%d gaps, want %d", len(all), maxGaps)
	}
	for n := int64(1); n <= 3*maxGaps; n++ {
		covers := func(g gap.Gap) bool { return g.Accepted == 0 && g.From <= crash(n).From && g.To >= crash(n).To }
		if n != accepted && !slices.ContainsFunc(all, covers) {
			t.Errorf("no gap covers crash %d", n)
		}
	}
}
