package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// aDay is a policy of so many units a day in Berlin.
func aDay(units int64) policy.Policy {
	berlin := calendar.Find([]byte("Europe/Berlin"))
	return policy.Policy{Name: "day", Kind: limit.KindCalendar, Limit: limit.Params{A: units, C: 24 * 3600 * second}, Scale: 100, Zone: berlin}
}

// A transaction that began before midnight may decide after another one did so in the new day.
func TestADecisionIsOnTheDayThatOthersHaveReached(t *testing.T) {
	ks := newKeyspace(t, Options{})
	p := NewPolicy(aDay(10))
	midnight := time.Date(2026, 3, 29, 22, 0, 0, 0, time.UTC).UnixNano()
	take := func(tx *Tx, cost, remaining, hours int64) {
		t.Helper()
		d, err := tx.Limit(&p, []byte("k"), cost, limit.Consume, nil)
		if err != nil || d.Allowed != 1 || d.Remaining != remaining || d.ResetMs != hours*3_600_000 {
			t.Errorf("%+v, %v, want %d units for %d hours", d, err, remaining, hours)
		}
	}
	at(ks, midnight-23*3600*second, func(tx *Tx) { take(tx, 9, 1, 23) }) // clocks go forward on this day
	early := ks.Begin(midnight - 1)
	at(ks, midnight, func(tx *Tx) { take(tx, 7, 3, 24) })
	take(early, 2, 1, 24)
	early.End()
}

// A node with older data of time zones keeps a policy in a zone that it does not know, with all that was used.
func TestAnUnknownZoneLosesNothing(t *testing.T) {
	leader, follower := newKeyspace(t, Options{}), newKeyspace(t, Options{})
	o := leader.NewOverlay()
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC).UnixNano()
	tx := o.Begin(now)
	if err := tx.SetPolicy(aDay(10)); err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Limit(tx.Policy([]byte("day")), []byte("day:k"), 7, limit.Consume, nil); err != nil {
		t.Fatal(err)
	}
	effects := bytes.ReplaceAll(o.Append(nil), []byte("Europe/Berlin"), []byte("Europe/Utopia"))
	if err := follower.Apply(now, effects); err != nil {
		t.Fatal(err)
	}
	again := restore(t, follower.Latest(), dumped(follower, 1000))
	for _, ks := range []*Keyspace{follower, again} {
		at(ks, now, func(tx *Tx) {
			p := tx.Policy([]byte("day"))
			d, err := tx.Limit(p, []byte("day:k"), 4, limit.Consume, nil)
			if err != nil || d.Reason != ReasonQuota || d.Remaining != 3 || d.WaitMs != 12*3_600_000 { // to midnight in UTC
				t.Errorf("%+v, %v", d, err)
			}
			if p.Zone.String() != "Europe/Utopia" {
				t.Errorf("the zone is %v", p.Zone)
			}
		})
	}
}

func TestTheLevelOfAFileWithACalendarWindow(t *testing.T) {
	ks, p := newKeyspace(t, Options{Track: true}), aDay(10)
	at(ks, t0, func(tx *Tx) {
		if err := tx.SetPolicy(p); err != nil {
			t.Fatal(err)
		}
	})
	f, c, d := freeze(t, ks), ks.Cut(), ks.Dump()
	f.Append(nil, 1000)
	c.Append(nil, 1000)
	d.Append(nil, 1000)
	for what, level := range map[string]int{"a view": f.Level(), "a cut": c.Level(), "a dump": d.Level()} {
		if level != limit.KindCalendar.Level() {
			t.Errorf("%s with the policy says that level %d can read it", what, level)
		}
	}
}
