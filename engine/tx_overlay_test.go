package engine

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// replicated is a leader with an overlay, and a replica that applies the same
// effects and sweeps at other moments.
type replicated struct {
	leader, replica *Keyspace
	o               *Overlay
}

func newReplicated(t testing.TB) *replicated {
	r := &replicated{leader: newKeyspace(t, Options{Shards: 4}), replica: newKeyspace(t, Options{Shards: 16, Track: true})}
	r.o = r.leader.NewOverlay()
	return r
}

// commit applies what the overlay holds on both.
func (r *replicated) commit(t testing.TB, now int64) []byte {
	t.Helper()
	effects := r.o.Append(nil)
	if len(effects) > r.o.Size() {
		t.Fatalf("the effects have %d bytes, more than the %d that Size said", len(effects), r.o.Size())
	}
	if (len(effects) > 0) != (r.o.Writes() > 0) {
		t.Fatalf("%d writes and %d bytes of effects", r.o.Writes(), len(effects))
	}
	for _, ks := range []*Keyspace{r.leader, r.replica} {
		if err := ks.Apply(now, effects); err != nil {
			t.Fatal(err)
		}
	}
	return effects
}

func hashOfState(t testing.TB, ks *Keyspace) uint64 {
	t.Helper()
	f, err := ks.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	return f.Hash()
}

var randomKeys = []string{"a", "b", "c", "d"}

// inspect is all that a transaction tells of a key without deciding on it.
func inspect(tx *Tx, key string) string {
	defer tx.End()
	i, ok := tx.Inspect([]byte(key))
	at, live := tx.Expiry([]byte(key))
	if !live {
		at = 0
	}
	return fmt.Sprintf("%+v %v %d %v", i, ok, at, live)
}

// randomCommand makes a command of any kind on one of a few keys.
func randomCommand(t *rapid.T) []string {
	key := rapid.SampledFrom(randomKeys).Draw(t, "key")
	cost := fmt.Sprint(rapid.IntRange(0, 6).Draw(t, "cost"))
	capacity := fmt.Sprint(rapid.SampledFrom([]int{3, 5, 10}).Draw(t, "capacity"))
	period := rapid.SampledFrom([]string{"1s", "1s", "1s", "2s", "500ms"}).Draw(t, "period")
	mode := rapid.SampledFrom([]string{"", "", "", "PEEK", "FORCE"}).Draw(t, "mode")
	var args []string
	switch rapid.IntRange(0, 9).Draw(t, "command") {
	case 0:
		if mode == "PEEK" {
			mode = "ATMOST"
		}
		args = []string{"THROTTLE", key, capacity, "7/" + period, cost}
	case 1:
		if mode == "FORCE" {
			mode = ""
		}
		args = []string{"LEAK", key, capacity, "7/s", cost}
	case 2:
		args = []string{"WINDOW", key, capacity, period, cost, "FIXED"}
	case 3:
		args = []string{"WINDOW", key, capacity, period, cost, "SLIDING"}
	case 4, 5:
		args = []string{"WINDOW", key, capacity, period, cost, "LOG"}
	case 6, 7:
		return []string{"REFUND", key, cost}
	case 8:
		return []string{"TYPE", key}
	default:
		return []string{"DEL", key}
	}
	if mode != "" {
		args = append(args, mode)
	}
	return args
}

// TestTheOverlayDecidesAsTheKeyspaceDoes runs random commands, with random ends of
// entries, flushes and sweeps, against a keyspace that decides directly.
func TestTheOverlayDecidesAsTheKeyspaceDoes(t *testing.T) { compareOverlayWithKeyspace(t, checkSome) }

func compareOverlayWithKeyspace(t *testing.T, checkProperty func(rapid.TB, func(*rapid.T))) {
	checkProperty(t, func(rt *rapid.T) {
		r := newReplicated(t)
		direct := newKeyspace(t, Options{Shards: 2})
		now := int64(1_000_000_000_000)
		for range rapid.IntRange(1, 12).Draw(rt, "entries") {
			now += rapid.SampledFrom([]int64{0, 1, 50_000_000, 400_000_000, 3_000_000_000}).Draw(rt, "passes")
			tx := r.o.Begin(now)
			for range rapid.IntRange(0, 8).Draw(rt, "commands") {
				db := uint8(rapid.IntRange(0, 1).Draw(rt, "db"))
				d := direct.Begin(now)
				d.Select(db)
				tx.Select(db)
				switch rapid.IntRange(0, 40).Draw(rt, "flush") {
				case 0:
					d.FlushDB()
					tx.FlushDB()
					continue
				case 1:
					d.FlushAll()
					tx.FlushAll()
					continue
				}
				c := randomCommand(rt)
				want, got := command(t, d, c), command(t, tx, c)
				if !reflect.DeepEqual(want, got) {
					rt.Fatalf("%q at %d: held back %v, directly %v", c, now, got, want)
				}
				for _, key := range randomKeys {
					if want, got := inspect(d, key), inspect(tx, key); want != got {
						rt.Fatalf("%s after %q at %d: held back %s, directly %s", key, c, now, got, want)
					}
				}
			}
			r.commit(t, now)
			direct.Advance(now)
			for _, key := range randomKeys {
				for db := range uint8(2) {
					var is [3]string
					for i, ks := range []*Keyspace{direct, r.leader, r.replica} {
						tx := ks.Begin(now)
						tx.Select(db)
						is[i] = inspect(tx, key)
						tx.End()
					}
					if is[1] != is[0] || is[2] != is[0] {
						rt.Fatalf("%s of database %d: directly %s, leader %s, replica %s", key, db, is[0], is[1], is[2])
					}
				}
			}
			if rapid.Bool().Draw(rt, "sweep") {
				for r.replica.Sweep(16) {
				}
			}
			if rapid.Bool().Draw(rt, "drain") {
				drain(r.replica.Cut(), 100)
			}
		}
		want := hashOfState(t, direct)
		if a, b := hashOfState(t, r.leader), hashOfState(t, r.replica); a != want || b != want {
			rt.Fatalf("hashes: directly %x, leader %x, replica %x", want, a, b)
		}
	})
}

// TestAnEffectIsSmall pins what an entry of the log costs.
func TestAnEffectIsSmall(t *testing.T) {
	r := newReplicated(t)
	now := int64(1_900_000_000_123_456_789)
	tx := r.o.Begin(now)
	l := limit.BucketLimit{Capacity: 100, Rate: rate(t, "100/m")}
	key := func(i int) []byte { return fmt.Appendf(nil, "user:%09d", i) }
	for i := range 1000 {
		for range 10 {
			if _, err := tx.Throttle(key(i), l, 1, limit.Consume); err != nil {
				t.Fatal(err)
			}
		}
	}
	if each := len(r.commit(t, now))/1000 - 14; each > 12 {
		t.Errorf("an effect has %d bytes beyond its key, want at most 12", each)
	}
	tx = r.o.Begin(now)
	if _, err := tx.Throttle(key(1), limit.BucketLimit{Capacity: 1_000_000, Rate: rate(t, "123456/h")}, 1, limit.Consume); err != nil {
		t.Fatal(err)
	}
	if n := len(r.commit(t, now)) - 14; n > 24 {
		t.Errorf("the first effect of a limit has %d bytes beyond its key, want at most 24", n)
	}
}

// TestRefundsToALogCostItOnce fails when each refund of one batch takes memory for all the entries
// that came after the refunded request.
func TestRefundsToALogCostItOnce(t *testing.T) {
	const entries = 3000
	r := newReplicated(t)
	key, l := []byte("k"), limit.WindowLimit{Limit: 1_000_000, Period: 1e12}
	now := int64(2e12)
	for i := range int64(entries) {
		if _, err := r.o.Begin(now+i).Window(limit.KindLog, key, l, 2, limit.Consume); err != nil {
			t.Fatal(err)
		}
		r.commit(t, now+i)
	}
	now += 5 * second // requests are found by when they were sent, within a second
	tx := r.o.Begin(now)
	for i := range int64(100) {
		if res, err := tx.Refund(key, 1, limit.Taken{Age: 5*second - i, Units: 2}); err != nil || res.Remaining != 1_000_000-2*entries+i+1 {
			t.Fatal(res, err)
		}
	}
	if size := r.o.Size(); size > writeBytes+len(key)+entries*entryBytes {
		t.Errorf("Size says %d bytes for a log of %d entries", size, entries)
	}
	r.commit(t, now) // compares with Size
	if a, b := hashOfState(t, r.leader), hashOfState(t, r.replica); a != b {
		t.Errorf("hashes %x and %x", a, b)
	}
}

// FuzzApply fails when damaged effects panic, or leave a state that cannot be
// encoded.
func FuzzApply(f *testing.F) {
	now := int64(1e18)
	seed := func(run func(tx *Tx)) {
		ks, _ := New(Options{Shards: 1})
		o := ks.NewOverlay()
		run(o.Begin(now))
		f.Add(o.Append(nil))
	}
	seed(func(tx *Tx) {
		_, _ = tx.Throttle([]byte("a"), limit.BucketLimit{Capacity: 5, Rate: limit.Rate{Count: 1, Period: 1e9}}, 1, limit.Consume)
		tx.Select(3)
		_, _ = tx.Window(limit.KindLog, []byte("b"), limit.WindowLimit{Limit: 5, Period: 1e9}, 1, limit.Consume)
		_, _ = tx.Window(limit.KindSliding, []byte("c"), limit.WindowLimit{Limit: 5, Period: 1e9}, 1, limit.Consume)
		tx.Delete([]byte("b"))
	})
	seed(func(tx *Tx) { tx.FlushAll() })
	seed(func(tx *Tx) { leaveAccounts(f, tx) })
	p := policy.Policy{Name: "p", Kind: limit.KindSliding, Limit: limit.Params{A: 1, C: 1e9}, Scale: 100, Ban: policy.Ban{After: 1, Within: 1e9, For: 1e9}}
	seed(func(tx *Tx) {
		_ = tx.SetPolicy(p)
		_, _ = tx.ApplyPolicies([]policy.Policy{p}, PolicyFile{Hash: "hash", Read: now})
		_, _ = tx.Acquire([]byte("d"), limit.LeaseLimit{Limit: 5, TTL: 1e9}, 2, limit.Consume, []byte("id"))
		_, _ = tx.Acquire([]byte("d"), limit.LeaseLimit{Limit: 5, TTL: 1e9}, 1, limit.Consume, []byte("other"))
		_, _ = tx.Release([]byte("d"), []byte("id"))
		for _, kind := range []limit.Kind{limit.KindSliding, limit.KindLog, limit.KindLeases} {
			p.Kind = kind
			under := NewPolicy(p)
			_, _ = tx.Limit(&under, []byte{byte(kind)}, 9, limit.Consume, []byte("id"))
		}
	})
	seed(func(tx *Tx) { // on what is there already, see below
		_, _ = tx.Acquire([]byte("l"), limit.LeaseLimit{Limit: 5, TTL: 1e9}, 3, limit.Consume, []byte("id"))
	})
	f.Fuzz(func(t *testing.T, effects []byte) {
		ks := newKeyspace(t, Options{Shards: 1})
		tx := ks.Begin(now)
		_, _ = tx.Window(limit.KindLog, []byte("b"), limit.WindowLimit{Limit: 5, Period: 1e9}, 3, limit.Consume)
		_, _ = tx.Acquire([]byte("l"), limit.LeaseLimit{Limit: 5, TTL: 1e9}, 2, limit.Consume, []byte("there"))
		tx.End()
		if err := ks.Apply(now, effects); err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) {
			t.Fatal(err)
		}
		at(ks, now, settleAccounts)
		v, err := ks.Freeze()
		if err != nil {
			t.Fatal(err)
		}
		chunk, _ := v.Append(nil, 1<<30)
		if err := VisitChunk(chunk, func(*Change) error { return nil }); err != nil {
			t.Fatal(err)
		}
	})
}

// TestLeasesAfterAStringAreAllReplicated fails when a string that was set earlier in a batch makes an
// overlay forget all changes to leases but the last.
func TestLeasesAfterAStringAreAllReplicated(t *testing.T) {
	ks := newKeyspace(t, Options{})
	o := ks.NewOverlay()
	tx := o.Begin(t0)
	if err := tx.Set([]byte("s"), []byte("text"), Forever); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c"} {
		if _, err := tx.Acquire([]byte("k"), limit.LeaseLimit{Limit: 5, TTL: second}, 1, limit.Consume, []byte(id)); err != nil {
			t.Fatal(err)
		}
	}
	if err := ks.Apply(t0, o.Append(nil)); err != nil {
		t.Fatal(err)
	}
	if i, _ := ks.Begin(t0).Inspect([]byte("k")); i.Leases != 3 {
		t.Errorf("%d leases are left of 3", i.Leases)
	}
}
