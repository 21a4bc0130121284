package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// eachBacking runs a test with batches of decisions: each call of run is one, at its time.
func eachBacking(t *testing.T, test func(t *testing.T, run func(now int64, decide func(tx *Tx)))) {
	t.Run("directly", func(t *testing.T) {
		ks := newKeyspace(t, Options{})
		test(t, func(now int64, decide func(tx *Tx)) {
			tx := ks.Begin(now)
			decide(tx)
			tx.End()
		})
	})
	t.Run("in an overlay", func(t *testing.T) {
		ks := newKeyspace(t, Options{})
		o := ks.NewOverlay()
		test(t, func(now int64, decide func(tx *Tx)) {
			decide(o.Begin(now))
			if err := ks.Apply(now, o.Append(nil)); err != nil {
				t.Fatal(err)
			}
			o.AddCounts()
		})
	})
}

// TestABanOutlivesWhatWasTaken fails when a key is not banned any more because all of it was
// given back, or is longer than it should be.
func TestABanOutlivesWhatWasTaken(t *testing.T) {
	for _, p := range ofEachKind(3) {
		t.Run(p.Kind.String(), func(t *testing.T) {
			banning := p.Policy
			banning.Ban = policy.Ban{After: 2, Within: 3600 * second, For: 10 * second}
			under := NewPolicy(banning)
			key, id := []byte("k"), []byte("id")
			expect := func(t *testing.T, tx *Tx, id string, want policy.Reason) {
				t.Helper()
				if d, err := tx.Limit(&under, key, 3, limit.Consume, []byte(id)); err != nil || d.Reason != want {
					t.Errorf("%+v, %v, want %v", d, err, want)
				}
			}
			eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
				run(t0, func(tx *Tx) {
					expect(t, tx, "id", ReasonOK)
					expect(t, tx, "2", ReasonQuota)
				})
				run(t0+second, func(tx *Tx) { expect(t, tx, "2", ReasonBanned) })
				run(t0+2*second, func(tx *Tx) {
					if p.Kind == limit.KindLeases {
						if ok, err := tx.Release(key, id); !ok || err != nil {
							t.Error(ok, err)
						}
					} else if r, err := tx.Refund(key, 3, limit.Taken{}); r.Remaining != 3 || err != nil {
						t.Error(r, err)
					}
				})
				run(t0+11*second-1, func(tx *Tx) { expect(t, tx, "3", ReasonBanned) })
				run(t0+11*second, func(tx *Tx) {
					if kind := tx.Kind(key); kind != limit.None {
						t.Errorf("the key holds %v after the ban", kind)
					}
					expect(t, tx, "3", ReasonOK)
					// The refusals that led to the ban count no more.
					expect(t, tx, "4", ReasonQuota)
				})
			})
		})
	}
}

// TestRefusalsCountInOneWindowOnly fails when refusals under another period, or in the window
// before, lead to a ban.
func TestRefusalsCountInOneWindowOnly(t *testing.T) {
	p := ofEachKind(1)[0].Policy
	p.Ban = policy.Ban{After: 3, Within: 10 * second, For: second}
	short := NewPolicy(p)
	p.Ban.Within = 20 * second
	long := NewPolicy(p)
	eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
		refuse := func(tx *Tx, p *Policy, want policy.Reason) {
			t.Helper()
			if d, err := tx.Limit(p, []byte("k"), 2, limit.Consume, nil); err != nil || d.Reason != want {
				t.Errorf("%+v, %v, want %v", d, err, want)
			}
		}
		run(t0, func(tx *Tx) {
			refuse(tx, &short, ReasonQuota)
			refuse(tx, &short, ReasonQuota)
		})
		run(t0+second, func(tx *Tx) {
			refuse(tx, &long, ReasonQuota)
			refuse(tx, &short, ReasonQuota)
			refuse(tx, &short, ReasonQuota)
		})
		run(t0+10*second, func(tx *Tx) {
			refuse(tx, &short, ReasonQuota)
			refuse(tx, &short, ReasonQuota)
		})
		run(t0+20*second-1, func(tx *Tx) { refuse(tx, &short, ReasonBanned) })
	})
}

// TestABannedCallerPassesAfterItsWait fails when a request that waited as long as it was told, be it
// by the refusal that began the ban or by a later one, is refused again: each time would
// begin another ban.
func TestABannedCallerPassesAfterItsWait(t *testing.T) {
	for _, p := range ofEachKind(3) {
		t.Run(p.Kind.String(), func(t *testing.T) {
			banning := p.Policy
			banning.Limit.C = 60 * second
			banning.Ban = policy.Ban{After: 1, Within: second, For: second}
			under := NewPolicy(banning)
			modes := []limit.Mode{limit.Consume}
			if p.Kind != limit.KindLeak && p.Kind != limit.KindLeases {
				modes = append(modes, limit.AtMost)
			}
			for _, m := range modes {
				for _, asks := range []int{1, 2, 3} {
					eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
						ask := func(tx *Tx, id string, cost int64, m limit.Mode) Decision {
							d, err := tx.Limit(&under, []byte("k"), cost, m, []byte(id))
							if err != nil {
								t.Error(err)
							}
							return d
						}
						now, wait := int64(t0), int64(0)
						run(now, func(tx *Tx) { ask(tx, "1", 3, limit.Consume) })
						for range asks {
							now += 100_000_000
							run(now, func(tx *Tx) {
								d := ask(tx, "2", 2, m)
								wait = d.WaitMs
								if d.Reason != ReasonBanned || wait <= 1000 {
									t.Errorf("%+v, want a ban, and the wait of the limit", d)
								}
								// A cost above the limit never passes, ban or not.
								if d := ask(tx, "2", 4, limit.Consume); d.Reason != ReasonBanned || d.WaitMs != -1 {
									t.Errorf("%+v for a cost above the limit", d)
								}
							})
						}
						run(now+wait*1_000_000, func(tx *Tx) {
							if d := ask(tx, "2", 2, m); d.Reason != ReasonOK {
								t.Errorf("%+v after a wait of %d ms", d, wait)
							}
						})
					})
				}
			}
		})
	}
}

// TestABanIsNotedWhenItHolds fails when a ban is noted that was never applied, or not noted, or
// when one is left out without being counted.
func TestABanIsNotedWhenItHolds(t *testing.T) {
	ks := newKeyspace(t, Options{})
	p := ofEachKind(1)[0].Policy
	p.Ban = policy.Ban{After: 1, Within: second, For: second}
	under := NewPolicy(p)
	p.Name, p.Shadow = "watched", true
	shadow := NewPolicy(p)
	ban := func(tx *Tx, key string) {
		tx.Select(3)
		for _, p := range []*Policy{&under, &shadow} {
			if _, err := tx.Limit(p, []byte(key), 2, limit.Consume, nil); err != nil {
				t.Error(err)
			}
		}
	}
	o := ks.NewOverlay()
	ban(o.Begin(t0), "dropped")
	ban(o.Begin(t0), "applied")
	if notes, more := ks.Bans().Take(); len(notes) > 0 || more > 0 {
		t.Errorf("%+v and %d more before they hold", notes, more)
	}
	o.AddCounts()
	tx := ks.Begin(t0)
	for i := range 20 {
		ban(tx, string(rune('a'+i)))
	}
	tx.End()
	notes, more := ks.Bans().Take()
	if len(notes) != maxBanNotes || more != 21-maxBanNotes || notes[0] != (Note{DB: 3, Key: "applied", Policy: "token-bucket"}) || notes[1].Key != "a" {
		t.Errorf("%+v and %d more", notes, more)
	}
	if notes, more := ks.Bans().Take(); len(notes) > 0 || more > 0 {
		t.Errorf("%+v and %d more for a second time", notes, more)
	}
}

// TestACostAboveTheLimitNeverPassesABan fails when such a request is told to come back after the
// ban: it would be refused then, and banned again.
func TestACostAboveTheLimitNeverPassesABan(t *testing.T) {
	for _, p := range ofEachKind(3) {
		t.Run(p.Kind.String(), func(t *testing.T) {
			banning := p.Policy
			banning.Ban = policy.Ban{After: 1, Within: second, For: second}
			under := NewPolicy(banning)
			eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
				for range 3 { // the first begins the ban
					run(t0, func(tx *Tx) {
						d, err := tx.Limit(&under, []byte("k"), 4, limit.Consume, []byte("1"))
						if err != nil || d.Reason != ReasonBanned || d.WaitMs != -1 {
							t.Errorf("%+v, %v", d, err)
						}
					})
				}
			})
		})
	}
}

// TestABanAfterAChangedLimitHasTheWaitOfTheNewOne has LimitAll refuse under a slower limit than the stored one.
func TestABanAfterAChangedLimitHasTheWaitOfTheNewOne(t *testing.T) {
	with := func(capacity, count int64) Policy {
		return NewPolicy(policy.Policy{
			Kind: limit.KindBucket, Limit: limit.Params{A: capacity, B: count, C: 400_000_000}, Scale: 100,
			Ban: policy.Ban{After: 1, Within: 5 * second, For: 200_000_000},
		})
	}
	quick, slow := with(1, 7), with(8, 3)
	eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
		run(t0, func(tx *Tx) {
			if d, err := tx.Limit(&quick, []byte("k"), 1, limit.Consume, nil); err != nil || d.Reason != ReasonOK {
				t.Errorf("%+v, %v", d, err)
			}
			all := []Request{{Policy: &slow, Key: []byte("k"), Cost: 3}}
			if at, err := tx.LimitAll(all); at != 0 || err != nil || all[0].Reason != ReasonBanned || all[0].WaitMs != 400 {
				t.Errorf("%d, %v, %+v: want a ban of 200 ms, and a wait of 400 ms", at, err, all[0].Decision)
			}
		})
		run(t0+400_000_000, func(tx *Tx) {
			if d, err := tx.Limit(&slow, []byte("k"), 3, limit.Consume, nil); err != nil || d.Reason != ReasonOK {
				t.Errorf("after the wait: %+v, %v", d, err)
			}
		})
	})
}

// TestShadowChecksHaveTheirOwnStrikes fails when checks in shadow mode bring a ban closer, or put it off.
func TestShadowChecksHaveTheirOwnStrikes(t *testing.T) {
	p := ofEachKind(1)[0].Policy
	p.Ban = policy.Ban{After: 3, Within: 10 * second, For: second}
	enforced := NewPolicy(p)
	other := ofEachKind(100)[0]
	key := []byte("k")
	limitAll := func(tx *Tx, all ...Request) (Decision, error) {
		_, err := tx.LimitAll(all)
		return all[0].Decision, err
	}
	for name, deny := range map[string]func(*Tx, *Policy) (Decision, error){
		"Limit":     func(tx *Tx, p *Policy) (Decision, error) { return tx.Limit(p, key, 2, limit.Consume, nil) },
		"one limit": func(tx *Tx, p *Policy) (Decision, error) { return limitAll(tx, Request{Policy: p, Key: key, Cost: 2}) },
		"two limits": func(tx *Tx, p *Policy) (Decision, error) {
			return limitAll(tx, Request{Policy: p, Key: key, Cost: 2}, Request{Policy: other, Key: []byte("other"), Cost: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			for shadowChecks := range 5 {
				eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
					expect := func(p *Policy, want policy.Reason) {
						run(t0, func(tx *Tx) {
							if d, err := deny(tx, p); err != nil || d.Reason != want {
								t.Errorf("with %d shadow checks: %+v, %v, want %v", shadowChecks, d, err, want)
							}
						})
					}
					expect(&enforced, ReasonQuota)
					for range shadowChecks {
						expect(enforced.InShadow(), ReasonShadow)
					}
					expect(&enforced, ReasonQuota)
					expect(&enforced, ReasonBanned)
				})
			}
		})
	}
}
