package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// Random edits are in TestPlansDoNotDestroyOneAnother. These tests have the exact numbers, and what its model lacks.

const rightPlan = "calendar-window 1000 month"

// wrongTurns convert the count of a key on 10 January so that it is gone by the 20th.
func wrongTurns(t *testing.T) map[string]func(*Tx) {
	denied := func(tx *Tx) { spend(t, tx, "", 1_000_000, limit.Consume) }
	edits := func(specs ...string) func(*Tx) {
		return func(tx *Tx) {
			for _, spec := range specs {
				define(t, tx, spec)
				denied(tx)
			}
		}
	}
	return map[string]func(*Tx){
		"a bucket":             edits("token-bucket 10 10/s"),
		"a log":                edits("sliding-log 10 1m"),
		"a day":                edits("calendar-window 1000 day"),
		"a billing day":        edits("calendar-window 1000 month DAY 15"),
		"a year and a bucket":  edits("calendar-window 1000 year", "token-bucket 10 10/s"),
		"a week and a day":     edits("calendar-window 1000 week", "calendar-window 1000 day"),
		"a temporary override": func(tx *Tx) { overrideAcme(t, tx, "2000 day FOR 1h"); denied(tx) },
		"a standing override":  func(tx *Tx) { overrideAcme(t, tx, "2000 day"); denied(tx) },
		"the key's own day":    func(tx *Tx) { overrideAcme(t, tx, "DAY 15") },
		"a lease": func(tx *Tx) {
			define(t, tx, "concurrency 2 1m")
			_, _ = tx.Limit(tx.Policy(proName), acmeKey, 1, limit.Consume, []byte("job"))
		},
		"a loan": func(tx *Tx) {
			define(t, tx, "token-bucket 5000 5000/s")
			_, _ = tx.Borrow(tx.Policy(proName), acmeKey, &Borrowing{ID: []byte("app"), Want: 5})
		},
		"a ban": func(tx *Tx) {
			define(t, tx, "token-bucket 10 10/s BAN 5 1m 1m")
			_ = tx.Ban(tx.Policy(proName), acmeKey, second)
		},
		"a debt": func(tx *Tx) { define(t, tx, "fixed-window 10 1m"); _ = tx.Owe(tx.Policy(proName), acmeKey, 1) },
	}
}

func rollBack(t *testing.T, tx *Tx) {
	define(t, tx, rightPlan)
	tx.DeleteOverride(tx.Policy(proName), acmeKey)
}

func TestACountOutlivesAWrongLimit(t *testing.T) {
	for what, turn := range wrongTurns(t) {
		for _, c := range []struct{ plain, kept, used, keptLeft int64 }{
			{0, 0, 1000, 0}, {0, 0, 400, 0}, {500, 0, 1200, 0}, {500, 300, 1600, 200}, {0, 300, 1300, 0},
		} {
			ks := newKeyspace(t, Options{})
			at(ks, dayIn2030(1, 10), func(tx *Tx) {
				define(t, tx, rightPlan)
				if c.plain > 0 {
					mustGrant(t, tx, "plain", c.plain)
				}
				if c.kept > 0 {
					mustKeep(t, tx, "kept", c.kept)
				}
				spend(t, tx, "", c.used, limit.Consume)
				turn(tx)
			})
			at(ks, dayIn2030(1, 20), func(tx *Tx) {
				rollBack(t, tx)
				var u Usage
				tx.Usage(tx.Policy(proName), acmeKey, &u)
				i, _ := tx.Inspect(acmeKey)
				d := spend(t, tx, "", 1_000_000, limit.Consume)
				after, _ := tx.Inspect(acmeKey)
				all := 1000 + c.plain + c.kept
				want := [2]int64{all, all - c.used}
				got := [4][2]int64{{u.Current.Limit, u.Remaining}, {i.Limit.A, i.Remaining}, {d.Limit, d.Remaining}, {after.Limit.A, after.Remaining}}
				if got != [4][2]int64{want, want, want, want} || after.Used != c.used {
					t.Errorf("%s, %+v: USAGE, INSPECT, a check and INSPECT have %v, and %d used", what, c, got, after.Used)
				}
			})
			at(ks, dayIn2030(2, 1), func(tx *Tx) {
				if d := spend(t, tx, "", 0, limit.Peek); d.Remaining != 1000+c.keptLeft {
					t.Errorf("%s, %+v: the next month has %d", what, c, d.Remaining)
				}
			})
		}
	}
}

func TestAResetDeletesSavedCountsAndSpentGrants(t *testing.T) {
	for what, turn := range wrongTurns(t) {
		for _, c := range []struct {
			day   int
			flush bool
			want  int64
		}{{10, false, 1300}, {19, false, 1300}, {19, true, 1000}} {
			ks := newKeyspace(t, Options{})
			at(ks, dayIn2030(1, 10), func(tx *Tx) {
				define(t, tx, rightPlan)
				mustGrant(t, tx, "plain", 500)
				spend(t, tx, "", 1200, limit.Consume)
				turn(tx)
			})
			at(ks, dayIn2030(1, c.day), func(tx *Tx) {
				if c.flush {
					tx.FlushDB()
				} else if !tx.Delete(acmeKey) {
					t.Errorf("%s: DEL finds nothing", what)
				}
			})
			at(ks, dayIn2030(1, 20), func(tx *Tx) {
				rollBack(t, tx)
				if d := spend(t, tx, "", 0, limit.Peek); d.Remaining != c.want {
					t.Errorf("%s, %+v: %d remain", what, c, d.Remaining)
				}
			})
		}
	}
}

func TestASettlementDoesNotLowerASavedCount(t *testing.T) {
	for _, day := range []int{10, 11} {
		ks := newKeyspace(t, Options{})
		at(ks, dayIn2030(1, 10), func(tx *Tx) {
			define(t, tx, rightPlan)
			spend(t, tx, "", 599, limit.Consume)
			overrideAcme(t, tx, "2000 day FOR 3d")
			spend(t, tx, "", 1, limit.Consume)
		})
		at(ks, dayIn2030(1, day), func(tx *Tx) {
			reserveForAcme(t, tx, 300)
			rollBack(t, tx)
			spend(t, tx, "", 1, limit.Consume)
			settleForAcme(t, tx, 0)
			want := map[int]int64{10: 601, 11: 600}[day]
			if i, _ := tx.Inspect(acmeKey); i.Used != want {
				t.Errorf("a cancel on day %d leaves %d used, want %d", day, i.Used, want)
			}
			_, _ = tx.Refund(acmeKey, 1000, limit.Taken{})
			if d := spend(t, tx, "", 0, limit.Peek); d.Remaining != 1000 {
				t.Errorf("a refund after the return leaves %d", d.Remaining)
			}
		})
	}
}

// What no grant has paid for is overage − granted, summed over the rows in which that is above 0.
func TestRestoredGrantsAreBilledOnce(t *testing.T) {
	for what, turn := range map[string]func(*Tx){
		"an edit":     func(tx *Tx) { define(t, tx, "calendar-window 1000 day HISTORY 30") },
		"an override": func(tx *Tx) { overrideAcme(t, tx, "1000 day") },
	} {
		ks := newKeyspace(t, Options{})
		at(ks, dayIn2030(1, 10), func(tx *Tx) {
			define(t, tx, rightPlan+" HISTORY 30")
			mustGrant(t, tx, "plain", 500)
			spend(t, tx, "", 1200, limit.Consume)
			turn(tx)
			spend(t, tx, "", 50, limit.Consume)
		})
		at(ks, dayIn2030(1, 12), func(tx *Tx) {
			spend(t, tx, "", 1, limit.Consume)
			define(t, tx, rightPlan+" HISTORY 30")
			tx.DeleteOverride(tx.Policy(proName), acmeKey)
			spend(t, tx, "", 257, limit.Force)
			var u Usage
			tx.Usage(tx.Policy(proName), acmeKey, &u)
			var used, unpaid int64
			for _, row := range append(u.Past, u.Current) {
				used += row.Used
				unpaid += max(row.Overage-row.Granted, 0)
			}
			if used != 1508 || unpaid != 7 || u.Remaining != -7 {
				t.Errorf("%s: %d used and %d unpaid, want 1508 and 7: %+v", what, used, unpaid, u)
			}
		})
	}
}

func TestAHistoryDoesNotBillTheEstimatesOfASavedCount(t *testing.T) {
	for _, backfills := range []bool{false, true} {
		at(newKeyspace(t, Options{}), dayIn2030(1, 10), func(tx *Tx) {
			define(t, tx, rightPlan+" HISTORY 3")
			reserveForAcme(t, tx, 900)
			wrongTurns(t)["a bucket"](tx)
			settleForAcme(t, tx, 20)
			define(t, tx, rightPlan+" HISTORY 3")
			if backfills {
				tx.Backfill(tx.Policy(proName), acmeKey)
			}
			spend(t, tx, "", 1, limit.Consume)
			var u Usage
			tx.Usage(tx.Policy(proName), acmeKey, &u)
			if u.Current.Used != 21 {
				t.Errorf("%+v, want 21 used", u)
			}
		})
	}
}

func TestChangesBeforeTheNextCheckFindTheSavedCount(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*Tx)
		want   int64
	}{
		"a refund":      {func(tx *Tx) { _, _ = tx.Refund(acmeKey, 500, limit.Taken{}) }, 900},
		"a higher cost": {func(tx *Tx) { settleForAcme(t, tx, 700) }, 300},
		"a billing day": {func(tx *Tx) { overrideAcme(t, tx, "DAY 15") }, 1000},
		"a flush": {func(tx *Tx) {
			tx.FlushDB()
			if len(GapsOf(tx).All()) != 1 {
				t.Error("a flush leaves no gap")
			}
		}, 1000},
	} {
		for _, hours := range []int64{2, 20} {
			ks := newKeyspace(t, Options{})
			at(ks, dayIn2030(1, 10), func(tx *Tx) {
				define(t, tx, rightPlan)
				reserveForAcme(t, tx, 600)
				wrongTurns(t)["a temporary override"](tx)
			})
			at(ks, dayIn2030(1, 10)+hours*3600*second, c.change)
			at(ks, dayIn2030(1, 20), func(tx *Tx) {
				if d := spend(t, tx, "", 0, limit.Peek); d.Remaining != c.want {
					t.Errorf("%s after %d hours leaves %d, want %d", what, hours, d.Remaining, c.want)
				}
			})
		}
	}
}

func TestGrantsOfAnEarlierMonthDoNotReturn(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, dayIn2030(1, 10), func(tx *Tx) {
		define(t, tx, rightPlan)
		mustGrant(t, tx, "plain", 500)
		overrideAcme(t, tx, "DAY 15")
	})
	at(ks, dayIn2030(1, 20), func(tx *Tx) {
		spend(t, tx, "", 1, limit.Consume)
		wrongTurns(t)["a day"](tx)
		define(t, tx, rightPlan)
		if d := spend(t, tx, "", 1, limit.Consume); d.Limit != 1000 {
			t.Errorf("%+v, want no grants", d)
		}
	})
}

func TestAGrantPaysTheDebtOfASavedCount(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, dayIn2030(1, 10), func(tx *Tx) {
		define(t, tx, rightPlan)
		spend(t, tx, "", 1050, limit.Force)
		overrideAcme(t, tx, "10 day FOR 3d")
		spend(t, tx, "", 1, limit.Consume)
	})
	at(ks, dayIn2030(1, 11), func(tx *Tx) {
		spend(t, tx, "", 1, limit.Consume)
		mustKeep(t, tx, "order", 80)
		if d := spend(t, tx, "", 1, limit.Consume); d.Remaining != 8 {
			t.Errorf("the grant has changed the day's count: %+v", d)
		}
	})
	if left := keptOfAcme(ks, dayIn2030(2, 1)); left != 30 {
		t.Errorf("%d are kept, want 30", left)
	}
}

func TestCountsAreSavedAndReturnWithFullMemory(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 1})
	for day, step := range []struct {
		spec      string
		remaining int64
	}{{rightPlan, 700}, {"calendar-window 1000 day", 400}, {rightPlan, 400}} {
		at(ks, dayIn2030(1, 10+day), func(tx *Tx) {
			define(t, tx, step.spec)
			for i := range 5000 {
				d, err := tx.Limit(tx.Policy(proName), fmt.Appendf(nil, "pro:%012d", i), 300, limit.Consume, nil)
				if err != nil || d.Remaining != step.remaining {
					t.Fatalf("key %d under %s: %+v, %v", i, step.spec, d, err)
				}
			}
			ks.SetMaxMemory(1)
		})
	}
	ks.Advance(dayIn2030(2, 1))
	ks.Walk(func(db uint8, key []byte) { t.Fatalf("database %d still has %s", db, key) })
}

func TestOnlyAConversionSavesACount(t *testing.T) {
	ks := newKeyspace(t, Options{})
	for i, spec := range []string{rightPlan, "calendar-window 5 month", rightPlan, rightPlan + " TZ Europe/London"} {
		ks.SetAhead(int64(i%2) * 3 * second)
		at(ks, dayIn2030(1, 10), func(tx *Tx) { define(t, tx, spec); spend(t, tx, "", 10, limit.Consume) })
	}
	at(ks, dayIn2030(1, 10), func(tx *Tx) {
		define(t, tx, "token-bucket 100 10/s")
		spend(t, tx, "", 1, limit.Peek)
		spend(t, tx, "", 0, limit.Consume)
	})
	if ks.usesSavedCounts.Load() {
		t.Error("a count was saved")
	}
}

func TestTheEndOfAnOverrideMovesToAnotherClock(t *testing.T) {
	from, to := dayIn2030(3, 10), dayIn2030(1, 10)
	ks := newKeyspace(t, Options{Track: true})
	at(ks, from, func(tx *Tx) {
		define(t, tx, rightPlan)
		overrideAcme(t, tx, "5000 year FOR 1d")
		spend(t, tx, "", 1200, limit.Consume)
	})
	chunk, _ := ks.Dump().Append(nil, 1<<20)
	chunk, err := ShiftChunk(nil, chunk, from, to)
	if err != nil {
		t.Fatal(err)
	}
	at(restore(t, to, [][]byte{chunk}), dayIn2030(2, 1), func(tx *Tx) {
		if d := spend(t, tx, "", 1, limit.Consume); d.Remaining != 999 {
			t.Errorf("%+v, want 999 left", d)
		}
	})
}

func TestASavedCountMovesToAnotherClock(t *testing.T) {
	from, to := dayIn2030(3, 12), dayIn2030(1, 12)
	ks := newKeyspace(t, Options{Track: true})
	at(ks, dayIn2030(3, 10), func(tx *Tx) {
		define(t, tx, rightPlan)
		mustGrant(t, tx, "plain", 500)
		spend(t, tx, "", 1200, limit.Consume)
		wrongTurns(t)["a day"](tx)
	})
	chunk, _ := ks.Dump().Append(nil, 1<<20)
	chunk, err := ShiftChunk(nil, chunk, from, to)
	if err != nil {
		t.Fatal(err)
	}
	at(restore(t, to, [][]byte{chunk}), to, func(tx *Tx) {
		rollBack(t, tx)
		if d := spend(t, tx, "", 1, limit.Consume); d.Remaining != 299 {
			t.Errorf("%+v, want 299 left", d)
		}
	})
}
