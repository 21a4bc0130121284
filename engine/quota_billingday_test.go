package engine

import (
	"bytes"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

var proName, acmeKey = []byte("pro"), []byte("pro:acme")

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func parsePro(t fataler, spec string) policy.Policy {
	t.Helper()
	p, err := policy.Parse(proName, bytes.Fields([]byte("calendar-window "+spec)))
	if err != nil {
		t.Fatalf("%s: %v", spec, err)
	}
	return p
}

func setPro(t fataler, tx *Tx, spec string) {
	t.Helper()
	if err := tx.SetPolicy(parsePro(t, spec)); err != nil {
		t.Fatalf("%s: %v", spec, err)
	}
}

// overrideAcme does what OVERRIDE SET pro acme does.
func overrideAcme(t fataler, tx *Tx, words string) {
	t.Helper()
	p := tx.Policy(proName)
	o, length, wrong := parseOverride(p, words)
	if wrong != nil {
		t.Fatalf("%s: %v", words, wrong)
	}
	o.Until = Forever
	if length > 0 {
		o.Until = tx.Now() + length
	}
	if err := tx.SetOverride(p, acmeKey, o); err != nil {
		t.Fatalf("%s: %v", words, err)
	}
}

// isBillingDay is the definition, without the arithmetic of package calendar.
func isBillingDay(date time.Time, day int) bool {
	return date.Day() == day || (date.Day() < day && date.AddDate(0, 0, 1).Day() == 1)
}

// Whatever happens to the policy and the override, a count ends at the start of the billing day that holds then, and
// at no other time. It is back if the key returns to a month that it has left.
// The model has no windows: it steps through the days.
func TestACountEndsOnTheBillingDayOnly(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		ks := newKeyspace(t, Options{Shards: 1})
		date := time.Date(2027, 12, 1, 0, 0, 0, 0, time.UTC).AddDate(0, 0, rapid.IntRange(0, 460).Draw(r, "start"))
		now := date.UnixNano() + rapid.SampledFrom([]int64{0, 12 * 3600 * second, 24*3600*second - 1}).Draw(r, "time of day")
		anyDay := rapid.OneOf(rapid.IntRange(1, 31), rapid.SampledFrom([]int{1, 2, 28, 29, 30, 31}))
		var used, ownLimit, until, blockedUntil int64
		plan, planDay, ownDay, blocked := int64(100), 1, 0, false
		day := func() int {
			if ownDay > 0 {
				return ownDay
			}
			return planDay
		}
		renewal := func() time.Time {
			next := date.AddDate(0, 0, 1)
			for !isBillingDay(next, day()) {
				next = next.AddDate(0, 0, 1)
			}
			return next
		}
		month := func() [2]time.Time {
			start := date
			for !isBillingDay(start, day()) {
				start = start.AddDate(0, 0, -1)
			}
			return [2]time.Time{start, renewal()}
		}
		saved := map[[2]time.Time]int64{}
		setDay := func(which *int, to int) {
			saved[month()] = used
			*which = to
			used = max(used, saved[month()])
		}
		take := func(tx *Tx, cost int64) {
			most := plan
			if ownLimit > 0 && now < until {
				most = ownLimit
			}
			if blocked && now < blockedUntil {
				if d, err := tx.Limit(tx.Policy(proName), acmeKey, 1, limit.Peek, nil); err != nil || d.Reason != ReasonBlocked || d.WaitMs != ceilMillis(blockedUntil-now) {
					r.Fatalf("while blocked: %+v, %v", d, err)
				}
			}
			next := renewal()
			used += cost
			d, err := tx.Limit(tx.Policy(proName), acmeKey, cost, limit.Force, nil)
			if err != nil || d.Limit != most || d.Remaining != most-used || d.ResetMs != ceilMillis(next.UnixNano()-now) {
				r.Fatalf("on %v: %+v, %v; want %d of %d used until %v", date, d, err, used, most, next)
			}
		}
		at(ks, now, func(tx *Tx) { setPro(r, tx, "100 month") })
		for range rapid.IntRange(1, 30).Draw(r, "steps") {
			at(ks, now, func(tx *Tx) {
				switch rapid.IntRange(0, 8).Draw(r, "step") {
				case 0:
					plan++
					setDay(&planDay, anyDay.Draw(r, "the policy's day"))
					setPro(r, tx, strconv.FormatInt(plan, 10)+" month DAY "+strconv.Itoa(planDay))
					take(tx, 1) // keys follow their policy at their next decision
				case 1:
					setDay(&ownDay, anyDay.Draw(r, "day"))
					overrideAcme(r, tx, "DAY "+strconv.Itoa(ownDay))
				case 2:
					ownLimit, blocked, until = 500, false, now+3*24*3600*second
					overrideAcme(r, tx, "500 month FOR 3d")
				case 3:
					blocked, blockedUntil = true, now+3*24*3600*second
					overrideAcme(r, tx, "BLOCK FOR 3d")
				case 4:
					setDay(&ownDay, 0)
					ownLimit, blocked = 0, false
					tx.DeleteOverride(tx.Policy(proName), acmeKey)
				case 5:
					had := (ownLimit > 0 && now < until) || (blocked && now < blockedUntil)
					ownLimit, blocked = 0, false
					if ended, err := tx.EndOverride(tx.Policy(proName), acmeKey); err != nil || ended != had {
						r.Fatalf("EndOverride: %v, %v; want %v", ended, err, had)
					}
				default:
					take(tx, 1)
				}
			})
			for range rapid.SampledFrom([]int{0, 0, 1, 3, 10, 27}).Draw(r, "days") {
				date, now = date.AddDate(0, 0, 1), now+24*3600*second
				if isBillingDay(date, day()) {
					used = 0
				}
			}
		}
		at(restore(t, ks.Latest(), dumped(ks, 1000)), now, func(tx *Tx) { take(tx, 1) })
	})
}

// The zone of a billing day stays with it, and a cost that is forced past a network's block counts in that month.
func TestABillingDayKeepsItsZone(t *testing.T) {
	ks := newKeyspace(t, Options{})
	now, renews := time.Date(2027, 1, 20, 0, 0, 0, 0, time.UTC).UnixNano(), time.Date(2027, 2, 14, 15, 0, 0, 0, time.UTC).UnixNano()
	at(ks, now, func(tx *Tx) {
		setPro(t, tx, "100 month TZ Europe/Berlin")
		overrideAcme(t, tx, "DAY 15 TZ Asia/Tokyo")
		overrideAcme(t, tx, "OPEN FOR 1h NOTE launch")
		if err := tx.SetNetworkOverride(tx.Policy(proName), netip.MustParsePrefix("10.0.0.0/8"), Override{Rule: policy.Block, Until: Forever}); err != nil {
			t.Fatal(err)
		}
	})
	now += 3600 * second
	at(ks, now, func(tx *Tx) {
		p := *tx.Policy(proName)
		if o, _ := tx.Override(&p, acmeKey); o.Rule != policy.SameLimit || o.Day != 15 || o.Zone.String() != "Asia/Tokyo" || o.Note != "" || o.Until != Forever {
			t.Errorf("after the exemption: %+v", o)
		}
		p.From = netip.MustParsePrefix("10.0.0.1/32")
		if d, err := tx.Limit(&p, acmeKey, 1, limit.Consume, nil); err != nil || d.Reason != ReasonBlocked {
			t.Errorf("from a blocked network: %+v, %v", d, err)
		}
		if d, err := tx.Limit(&p, acmeKey, 1, limit.Force, nil); err != nil || d.ResetMs != ceilMillis(renews-now) {
			t.Errorf("forced: %+v, %v", d, err)
		}
	})
}

func TestTheLevelOfAFileWithBillingDays(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, t0, func(tx *Tx) { setPro(t, tx, "100 month DAY 1") })
	for _, c := range []struct {
		what   string
		change func(*Tx)
		level  int
	}{
		{"an override without a day", func(tx *Tx) { overrideAcme(t, tx, "5 month") }, limit.KindCalendar.Level()},
		{"a policy with a day", func(tx *Tx) { tx.DeletePolicy(proName); setPro(t, tx, "100 month DAY 2") }, policy.BillingLevel},
		{"a policy without it", func(tx *Tx) { tx.DeletePolicy(proName); setPro(t, tx, "100 month") }, limit.KindCalendar.Level()},
		{"an override with a day", func(tx *Tx) { overrideAcme(t, tx, "DAY 2") }, policy.BillingLevel},
		{"an edit of its policy", func(tx *Tx) { setPro(t, tx, "200 month") }, policy.BillingLevel},
	} {
		at(ks, t0, c.change)
		d := ks.Dump()
		d.Append(nil, 1<<20)
		if d.Level() != c.level {
			t.Errorf("after %s a dump has level %d, want %d", c.what, d.Level(), c.level)
		}
	}
}

// Customers with different days take turns, so one cached month for each zone would not do.
func TestBillingDaysDoNotAllocate(t *testing.T) {
	ks := newKeyspace(t, Options{})
	tx, other := ks.Begin(t0), []byte("pro:other")
	defer tx.End()
	setPro(t, tx, "1000000 month DAY 31")
	overrideAcme(t, tx, "DAY 15 TZ Asia/Tokyo")
	if err := tx.SetOverride(tx.Policy(proName), []byte("pro:third"), Override{Rule: policy.SameLimit, Day: 7, Until: Forever}); err != nil {
		t.Fatal(err)
	}
	p, keys := tx.Policy(proName), [][]byte{acmeKey, other, []byte("pro:third")}
	n := testing.AllocsPerRun(100, func() {
		for _, key := range keys {
			if d, err := tx.Limit(p, key, 1, limit.Consume, nil); err != nil || d.Allowed != 1 {
				t.Fatalf("%+v, %v", d, err)
			}
		}
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// On 2 May at noon, the month from the 2nd in New York is 8 hours old, and that from the 3rd in UTC has 12 hours left.
func TestAnotherDayInAnotherZoneKeepsTheCount(t *testing.T) {
	now := time.Date(2027, 5, 2, 12, 0, 0, 0, time.UTC).UnixNano()
	for _, c := range []struct {
		policy, before, after string
		remaining             int64
	}{
		{"DAY 3", "", "DAY 2 TZ America/New_York", 0},
		{"", "DAY 3", "DAY 2 TZ America/New_York", 0},
		{"DAY 2 TZ America/New_York", "DAY 3 TZ UTC", "", 0},
		{"DAY 3", "", "DAY 3 TZ Pacific/Kiritimati", 100}, // the same day, which has begun there
	} {
		at(newKeyspace(t, Options{}), now, func(tx *Tx) {
			setPro(t, tx, "100 month "+c.policy)
			if c.before != "" {
				overrideAcme(t, tx, c.before)
			}
			if _, err := tx.Limit(tx.Policy(proName), acmeKey, 100, limit.Consume, nil); err != nil {
				t.Fatal(err)
			}
			if c.after != "" {
				overrideAcme(t, tx, c.after)
			} else {
				tx.DeleteOverride(tx.Policy(proName), acmeKey)
			}
			if d, err := tx.Limit(tx.Policy(proName), acmeKey, 1, limit.Peek, nil); err != nil || d.Remaining != c.remaining {
				t.Errorf("%+v: %+v, %v", c, d, err)
			}
		})
	}
}

func TestTheLimitOfANetworkCountsFromTheKeysDay(t *testing.T) {
	now, renews := time.Date(2027, 1, 20, 0, 0, 0, 0, time.UTC).UnixNano(), time.Date(2027, 2, 14, 15, 0, 0, 0, time.UTC).UnixNano()
	at(newKeyspace(t, Options{}), now, func(tx *Tx) {
		setPro(t, tx, "100 month")
		overrideAcme(t, tx, "DAY 15 TZ Asia/Tokyo")
		two := Override{Rule: policy.OtherLimit, Limit: parsePro(t, "2 month").Limit, Until: Forever}
		if err := tx.SetNetworkOverride(tx.Policy(proName), netip.MustParsePrefix("10.0.0.0/8"), two); err != nil {
			t.Fatal(err)
		}
		p := *tx.Policy(proName)
		p.From = netip.MustParsePrefix("10.0.0.1/32")
		if d, err := tx.Limit(&p, tx.CounterFor(&p, acmeKey), 1, limit.Consume, nil); err != nil || d.Limit != 2 || d.ResetMs != ceilMillis(renews-now) {
			t.Errorf("%+v, %v", d, err)
		}
	})
}

func TestAnOverrideWithAnotherPeriodRenewsNoQuota(t *testing.T) {
	now := time.Date(2027, 4, 11, 0, 0, 0, 0, time.UTC).UnixNano()
	for words, want := range map[string]int64{"200 day FOR 1h": 0, "200 month FOR 1h": -1} {
		ks := newKeyspace(t, Options{})
		take := func(tx *Tx, cost int64, m limit.Mode) int64 {
			d, err := tx.Limit(tx.Policy(proName), acmeKey, cost, m, nil)
			if err != nil {
				t.Fatal(err)
			}
			return d.Remaining
		}
		at(ks, now, func(tx *Tx) {
			setPro(t, tx, "100 month")
			take(tx, 100, limit.Consume)
			overrideAcme(t, tx, words)
			take(tx, 1, limit.Consume)
		})
		at(ks, now+2*24*3600*second, func(tx *Tx) {
			if got := take(tx, 1, limit.Peek); got != want {
				t.Errorf("two days after %s, %d remain, want %d", words, got, want)
			}
		})
	}
}
