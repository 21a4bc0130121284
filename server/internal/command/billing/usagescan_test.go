package billing

import (
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

func FuzzArguments(f *testing.F) {
	for _, seed := range []string{"0", "2026", "2028-02", "2026-02-30", "9999-12-31", Cursor{Shard: 2, Position: 7, Began: 1}.String()} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if c, ok := ParseCursor(text); ok {
			if again, ok := ParseCursor([]byte(c.String())); !ok || again != c {
				t.Errorf("%+v is read as %+v", c, again)
			}
		}
		if d, ok := ParseDates(text); ok && (d.first > d.last || d.first.String()[:len(text)] != d.text || d.last.String()[:len(text)] != d.text) {
			t.Errorf("%+v", d)
		}
	})
}

// Slots can move while no shard is being read, and even leave each with as many as before.
func TestAScanEndsOnlyIfEachSlotWasReadOnce(t *testing.T) {
	const half = slot.Count / 2
	p := engine.NewPolicy(policy.Policy{Kind: limit.KindCalendar, Limit: limit.Params{A: 1, C: 24 * 3600e9}, Scale: 100})
	for second, ends := range map[[2]uint16]bool{{half, slot.Count}: true, {half + 1, slot.Count}: false, {half - 1, slot.Count}: false, {half - 1, slot.Count - 1}: false} {
		var c Cursor
		var err error
		for _, slots := range [][2]uint16{{0, half}, second} {
			var owns slot.Ownership
			for n := slots[0]; n < slots[1]; n++ {
				owns.Slots.Add(n)
			}
			ks, _ := engine.New(engine.Options{Shards: 1})
			tx := ks.Begin(1e18)
			tx.Confine(&owns)
			_, err = (&Query{Count: 1}).Step(tx, &p, &c, nil)
		}
		if ended := err == nil && c == (Cursor{}); ended != ends {
			t.Errorf("the second shard has the slots %v: %+v, %v", second, c, err)
		}
	}
}

func TestAPeriodOfAnOlderReleaseHasTheOverageAboveItsLimit(t *testing.T) {
	u := engine.Usage{Past: []engine.Period{{Limit: 100, Used: 150, Exempt: 20}}}
	if r := Past(&u, 0); r.Remaining != -30 || r.Granted != 0 || r.Overage != 30 || r.Settled >= 0 {
		t.Errorf("%+v", r)
	}
}

func TestOverWithALimitOfZero(t *testing.T) {
	for p, most := range map[engine.Period]int64{{Used: 5}: 100, {Used: 5, Exempt: 5}: 0, {Granted: 5}: 0} {
		p.Itemized = true
		r := Past(&engine.Usage{Current: p, Past: []engine.Period{p}}, 0)
		if !r.hasUsedPercent(most) || r.hasUsedPercent(most+1) {
			t.Errorf("%+v is not at %d %%", p, most)
		}
	}
}
