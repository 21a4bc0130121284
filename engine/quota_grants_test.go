package engine

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

func grantAcme(tx *Tx, id string, units int64) (bool, error) {
	return GrantsOf(tx, tx.Policy(proName)).Add(acmeKey, []byte(id), units)
}

func mustGrant(t *testing.T, tx *Tx, id string, units int64) {
	t.Helper()
	if added, err := grantAcme(tx, id, units); !added || err != nil {
		t.Fatalf("GRANT %d ID %s: %v, %v", units, id, added, err)
	}
}

func dayIn2030(month time.Month, day int) int64 {
	return time.Date(2030, month, day, 12, 0, 0, 0, time.UTC).UnixNano()
}

// The invoice has the grant even if no request follows it, and a webhook that is retried next month adds nothing.
func TestAGrantIsInTheInvoiceOfItsMonth(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, dayIn2030(1, 31), func(tx *Tx) {
		define(t, tx, "calendar-window 10 month HISTORY 3 TIER big 100")
		spend(t, tx, "big", 60, limit.Consume)
		mustGrant(t, tx, "order", 5)
	})
	at(ks, dayIn2030(3, 2), func(tx *Tx) {
		if added, err := grantAcme(tx, "order", 5); added || err != nil {
			t.Errorf("30 days later: %v, %v", added, err)
		}
		var u Usage
		tx.Usage(tx.Policy(proName), acmeKey, &u)
		if len(u.Past) != 1 || u.Past[0].Used != 60 || u.Past[0].Limit != 105 || u.Current.Limit != 10 {
			t.Errorf("%+v, want 60 of 105 in January", u)
		}
	})
}

func TestGrantsLastAsLongAsTheCount(t *testing.T) {
	for what, edit := range map[string]func(tx *Tx){
		"the key's billing day": func(tx *Tx) { overrideAcme(t, tx, "DAY 15") },
		"the policy's billing day": func(tx *Tx) {
			define(t, tx, "calendar-window 10 month DAY 15")
			spend(t, tx, "", 1, limit.Consume)
		},
		"a day under another period": func(tx *Tx) {
			overrideAcme(t, tx, "DAY 15")
			overrideAcme(t, tx, "10 day FOR 1h")
			spend(t, tx, "", 1, limit.Consume)
		},
	} {
		ks := newKeyspace(t, Options{})
		at(ks, dayIn2030(1, 10), func(tx *Tx) {
			define(t, tx, "calendar-window 10 month")
			spend(t, tx, "", 1, limit.Consume)
			mustGrant(t, tx, "order", 500)
		})
		at(ks, dayIn2030(1, 20), edit)
		for _, c := range []struct{ now, limit int64 }{{dayIn2030(2, 14), 510}, {dayIn2030(2, 15), 10}} {
			at(ks, c.now, func(tx *Tx) {
				if d := spend(t, tx, "", 1, limit.Consume); d.Limit != c.limit {
					t.Errorf("%s: the limit on %v is %d, want %d", what, time.Unix(0, c.now).UTC(), d.Limit, c.limit)
				}
			})
		}
	}
}

func TestAPrepaidBalance(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, t0, func(tx *Tx) {
		define(t, tx, "calendar-window 0 lifetime SCALE 50")
		if d := spend(t, tx, "", 1, limit.Consume); d.Allowed != 0 || d.Limit != 0 || d.WaitMs != -1 {
			t.Errorf("without a grant: %+v", d)
		}
		define(t, tx, "calendar-window 0 lifetime")
		mustGrant(t, tx, "order", 100)
		q := Request{Policy: tx.Policy(proName), Key: acmeKey, Cost: 90, ID: []byte("r"), TTL: second}
		if err := tx.Decide(&q, limit.Consume); err != nil || q.Remaining != 10 || q.ResetMs != -1 {
			t.Fatalf("%+v, %v", q.Decision, err)
		}
		if known, err := tx.Settle(acmeKey, q.ID, 70); !known || err != nil {
			t.Fatal(known, err)
		}
		if err := tx.SetPolicy(parsePro(t, "5 year")); err == nil {
			t.Error("an edit to another period is accepted")
		}
	})
	ks.SetAhead(400 * dayNs) // the clock was set back
	at(ks, t0+20*365*dayNs, func(tx *Tx) {
		if d := spend(t, tx, "", 31, limit.Consume); d.Allowed != 0 || d.Remaining != 30 || d.WaitMs != -1 {
			t.Errorf("20 years later: %+v", d)
		}
		if until, _ := tx.Expiry(acmeKey); until != Forever {
			t.Errorf("the counter expires at %d", until)
		}
	})
}

func TestNothingThatErasesUsageLeavesItsBalance(t *testing.T) {
	for what, erase := range map[string]func(tx *Tx) error{
		"DEL":     func(tx *Tx) error { tx.DeleteAll([][]byte{acmeKey, []byte("other")}); return nil },
		"FLUSHDB": func(tx *Tx) error { tx.FlushDB(); return nil },
		"SET":     func(tx *Tx) error { return tx.Set(acmeKey, []byte("x"), tx.Now()+1) },
		"RENAME": func(tx *Tx) error {
			return errors.Join(tx.Set([]byte("other"), []byte("x"), tx.Now()+1), tx.Rename([]byte("other"), acmeKey))
		},
	} {
		ks := newKeyspace(t, Options{})
		at(ks, t0, func(tx *Tx) {
			define(t, tx, "calendar-window 0 lifetime")
			mustGrant(t, tx, "order", 100)
			spend(t, tx, "", 100, limit.Consume)
			if err := erase(tx); err != nil {
				t.Fatal(err)
			}
		})
		at(ks, t0+second, func(tx *Tx) {
			if d := spend(t, tx, "", 1, limit.Consume); d.Allowed != 0 || d.Remaining != 0 {
				t.Errorf("after %s: %+v", what, d)
			}
		})
	}
}

func TestARejectedGrantChangesNothing(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, t0, func(tx *Tx) {
		define(t, tx, "calendar-window 10 month TIER big 1000")
		if added, err := grantAcme(tx, "huge", limit.MaxUnits-999); added || err != errGrantOverflow {
			t.Errorf("above the highest limit under a tier: %v, %v", added, err)
		}
		for i := range 1000 {
			mustGrant(t, tx, fmt.Sprint(i), 1)
		}
		if added, err := grantAcme(tx, "one more", 1); added || err != errGrantIDs {
			t.Errorf("one ID too many: %v, %v", added, err)
		}
		if added, err := grantAcme(tx, "0", 1); added || err != nil {
			t.Errorf("a repeat at the bound: %v, %v", added, err)
		}
		if g := GrantsOf(tx, tx.Policy(proName)); g.Units(acmeKey) != 1000 || g.Count() != 1000 {
			t.Errorf("%d units in %d grants, want 1000", g.Units(acmeKey), g.Count())
		}
	})
	at(ks, t0+32*dayNs, func(tx *Tx) { mustGrant(t, tx, "huge", 1) })
}

// Grants go on when keys have filled the memory, and stop before they exhaust it.
func TestGrantsWithFullMemory(t *testing.T) {
	const most = 1 << 20
	ks := newKeyspace(t, Options{Shards: 1, MaxMemory: most})
	at(ks, t0, func(tx *Tx) {
		define(t, tx, "calendar-window 10 month")
		var err error
		for i := 0; err == nil; i++ {
			_, err = tx.Limit(tx.Policy(proName), fmt.Appendf(nil, "pro:%d", i), 1, limit.Consume, nil)
		}
		granted := 0
		for err = nil; err == nil; granted++ {
			_, err = GrantsOf(tx, tx.Policy(proName)).Add(fmt.Appendf(nil, "pro:%d", granted), []byte("order"), 5)
		}
		if err != ErrOOM || granted < 1000 || ks.UsedMemory() > 4*most {
			t.Errorf("%v after %d grants, with %d bytes in use", err, granted, ks.UsedMemory())
		}
		overrideAcme(t, tx, "BLOCK")
	})
}

// Otherwise a prepaid customer would be unlimited and unbilled under FAIL open.
func TestAKeyWithGrantsHasRoomForItsCounter(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		ks := newKeyspace(t, Options{Shards: 1})
		at(ks, t0, func(tx *Tx) {
			define(t, tx, "calendar-window 10 month HISTORY 1")
			for _, key := range []string{"pro:one", "pro:all"} {
				if _, err := GrantsOf(tx, tx.Policy(proName)).Add([]byte(key), []byte("order"), 5); err != nil {
					t.Fatal(err)
				}
			}
		})
		ks.SetMaxMemory(1)
		tx := ks.Begin(t0)
		if replicated {
			tx = ks.NewOverlay().Begin(t0)
		}
		p := tx.Policy(proName)
		_, errOther := tx.Limit(p, acmeKey, 1, limit.Consume, nil)
		d, errOne := tx.Limit(p, []byte("pro:one"), 12, limit.Consume, nil)
		all := []Request{{Policy: p, Key: []byte("pro:all"), Cost: 12}, {Policy: p, Key: []byte("pro:one"), Cost: 1}}
		_, errAll := tx.LimitAll(all)
		tx.End()
		if errOther != ErrOOM || errOne != nil || errAll != nil || d.Remaining != 3 || all[0].Remaining != 3 {
			t.Errorf("replicated %v: without grants %v; with them %+v, %v and %+v, %v", replicated, errOther, d, errOne, all[0].Decision, errAll)
		}
	}
}

// A count that expired before the grants that it has spent would give them back.
func TestTheCountMovesWithItsGrants(t *testing.T) {
	for what, touch := range map[string]func(tx *Tx){
		"a grant":           func(tx *Tx) { mustGrant(t, tx, "more", 1); mustGrant(t, tx, "less", -1) },
		"a block":           func(tx *Tx) { overrideAcme(t, tx, "BLOCK FOR 1s") },
		"a check of cost 0": func(tx *Tx) { spend(t, tx, "", 0, limit.Consume) },
	} {
		ks := newKeyspace(t, Options{})
		at(ks, dayIn2030(1, 20), func(tx *Tx) {
			define(t, tx, "calendar-window 10 month HISTORY 2")
			mustGrant(t, tx, "order", 500)
			spend(t, tx, "", 505, limit.Consume)
			define(t, tx, "calendar-window 10 month HISTORY 2 DAY 15")
			touch(tx)
		})
		at(ks, dayIn2030(2, 2), func(tx *Tx) {
			var u Usage
			tx.Usage(tx.Policy(proName), acmeKey, &u)
			if u.Remaining != 5 || u.Current.Used != 505 || u.Current.Limit != 510 {
				t.Errorf("after %s: %+v", what, u)
			}
		})
	}
}

func TestABillingDayInAnotherZoneKeepsGrantsAndCount(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, dayIn2030(1, 12), func(tx *Tx) {
		define(t, tx, "calendar-window 1000 month")
		mustGrant(t, tx, "order", 5000)
		spend(t, tx, "", 3000, limit.Consume)
	})
	at(ks, dayIn2030(1, 31), func(tx *Tx) {
		overrideAcme(t, tx, "DAY 31 TZ America/New_York")
		if d := spend(t, tx, "", 0, limit.Peek); d.Limit != 6000 || d.Remaining != 3000 {
			t.Errorf("%+v", d)
		}
	})
}

func TestAThrottleWithAShorterPeriodGetsNoGrants(t *testing.T) {
	at(newKeyspace(t, Options{}), dayIn2030(1, 12), func(tx *Tx) {
		define(t, tx, "calendar-window 1000 month")
		mustGrant(t, tx, "order", 5000)
		overrideAcme(t, tx, "10 day FOR 5d")
		if d := spend(t, tx, "", 11, limit.Consume); d.Allowed != 0 || GrantsOf(tx, tx.Policy(proName)).Units(acmeKey) != 5000 {
			t.Errorf("%+v, want 10 a day with the grant kept for later", d)
		}
	})
}

func TestAnEndedPeriodHasTheLimitOfItsLastGrant(t *testing.T) {
	for _, tiers := range []string{"", " TIER big 2000"} {
		ks := newKeyspace(t, Options{})
		at(ks, dayIn2030(1, 12), func(tx *Tx) {
			define(t, tx, "calendar-window 1000 month HISTORY 3"+tiers)
			spend(t, tx, "big", 1, limit.Consume)
			overrideAcme(t, tx, "5000 month")
			mustGrant(t, tx, "order", 100)
		})
		at(ks, dayIn2030(2, 2), func(tx *Tx) {
			var u Usage
			tx.Usage(tx.Policy(proName), acmeKey, &u)
			if u.Past[0].Limit != 5100 {
				t.Errorf("%q: %+v", tiers, u.Past)
			}
		})
	}
}

// Counters outlive their policy. None may count under a lifetime quota with its name, or become unreadable there.
func TestANewLifetimeQuotaStartsEveryKeyAtZero(t *testing.T) {
	for _, former := range []string{"calendar-window 1000 month", "calendar-window 1000 lifetime", "1000 1/d"} {
		ks := newKeyspace(t, Options{Track: true})
		at(ks, t0, func(tx *Tx) {
			define(t, tx, former)
			spend(t, tx, "", 900, limit.Consume)
			tx.DeletePolicy(proName)
			define(t, tx, "calendar-window 0 lifetime TIER big 1000")
			overrideAcme(t, tx, "+100")
			tx.DeleteOverride(tx.Policy(proName), acmeKey)
			mustGrant(t, tx, "order", 1000)
			mustGrant(t, tx, "refund", -1000)
		})
		for _, chunk := range drain(ks.Cut(), 1000) {
			if err := newKeyspace(t, Options{}).Load(chunk); err != nil {
				t.Errorf("after %s: %v", former, err)
			}
		}
		at(ks, t0, func(tx *Tx) {
			mustGrant(t, tx, "again", 1000)
			if d := spend(t, tx, "", 1, limit.Consume); d.Remaining != 999 {
				t.Errorf("after %s: %+v", former, d)
			}
		})
	}
}

func TestConcurrentGrantsAndRaisesCountOnce(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, t0, func(tx *Tx) { define(t, tx, "calendar-window 10 month") })
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 100 {
				at(ks, t0, func(tx *Tx) {
					_, err := grantAcme(tx, fmt.Sprint(i), 1000)
					plusOne := Override{Rule: policy.Plus, Limit: limit.Params{A: 1}, Until: Forever}
					if err := errors.Join(err, tx.SetOverride(tx.Policy(proName), acmeKey, plusOne)); err != nil {
						t.Error(err)
					}
				})
			}
		})
	}
	wg.Wait()
	at(ks, t0, func(tx *Tx) {
		if d := spend(t, tx, "", 1, limit.Peek); d.Limit != 100_410 {
			t.Errorf("the limit is %d, want 10, 100 grants of 1000 and 400 additions", d.Limit)
		}
	})
}

func TestDeletingAPolicyFreesItsGrants(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 2})
	var with int64
	at(ks, t0, func(tx *Tx) {
		define(t, tx, "calendar-window 0 lifetime")
		tx.Select(3)
		for i := range 500 {
			mustGrant(t, tx, fmt.Sprint(i), 1)
		}
		with = ks.UsedMemory()
		tx.DeletePolicy(proName)
	})
	for ks.Sweep(100) {
	}
	if freed := with - ks.UsedMemory(); freed < 500*32 {
		t.Errorf("%d bytes were freed", freed)
	}
}

func TestAFileHasTheLowestLevelThatItsPlansNeed(t *testing.T) {
	for _, c := range []struct {
		what  string
		level int
		do    func(tx *Tx)
	}{
		{"one override again", 3, func(tx *Tx) {
			overrideAcme(t, tx, "20 month")
			overrideAcme(t, tx, "BLOCK")
			_, _ = LayersOf(tx, tx.Policy(proName), acmeKey).End(Ending{OnlyBlocks: true})
		}},
		{"a raise", 11, func(tx *Tx) { overrideAcme(t, tx, "x2") }},
		{"two overrides", 11, func(tx *Tx) { overrideAcme(t, tx, "20 month"); overrideAcme(t, tx, "BLOCK") }},
		{"a grant", 11, func(tx *Tx) { mustGrant(t, tx, "order", 1) }},
		{"a grant that is being spent", 11, func(tx *Tx) { mustGrant(t, tx, "order", 5); spend(t, tx, "", 20, limit.Force) }},
		{"a debt", 3, func(tx *Tx) { spend(t, tx, "", 20, limit.Force) }},
		{"a kept grant", 13, func(tx *Tx) { mustKeep(t, tx, "order", 1) }},
		{"the IDs of kept grants", 13, func(tx *Tx) { mustKeep(t, tx, "order", 1); mustKeep(t, tx, "refund", -1) }},
		{"a downgrade", 13, func(tx *Tx) {
			spend(t, tx, "", 8, limit.Consume)
			define(t, tx, "calendar-window 5 month")
			spend(t, tx, "", 1, limit.Consume)
		}},
		{"a saved count", 14, func(tx *Tx) { spend(t, tx, "", 8, limit.Consume); wrongTurns(t)["a temporary override"](tx) }},
		{"an edit of the calendar", 15, func(tx *Tx) { define(t, tx, "calendar-window 10 year") }},
		{"the end of a longer override", 15, func(tx *Tx) { overrideAcme(t, tx, "500 year FOR 1h") }},
		{"a debt that has outlived its policy", 11, func(tx *Tx) {
			tx.DeletePolicy(proName)
			define(t, tx, "calendar-window 0 lifetime")
			spend(t, tx, "", 1, limit.Force)
			tx.DeletePolicy(proName)
		}},
	} {
		ks := newKeyspace(t, Options{Track: true})
		at(ks, t0, func(tx *Tx) { define(t, tx, "calendar-window 10 month"); c.do(tx) })
		cut := ks.Cut()
		drain(cut, 1000)
		if cut.Level() != c.level {
			t.Errorf("%s: level %d, want %d", c.what, cut.Level(), c.level)
		}
	}
}
