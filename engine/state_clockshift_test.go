package engine_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// everyKind returns a keyspace with one key of each kind, bans and overrides, whose latest decision is at now.
func everyKind(t *testing.T, now int64) (ks *engine.Keyspace, names []string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ks, err := engine.New(engine.Options{})
	must(err)
	const hour = int64(time.Hour)
	for i, kind := range []limit.Kind{limit.KindBucket, limit.KindLeak, limit.KindFixed, limit.KindSliding, limit.KindLog, limit.KindLeases, limit.KindCalendar} {
		p := policy.Policy{Name: kind.String(), Kind: kind, Limit: limit.Params{A: 10, C: hour}, Scale: 100}
		if i < 2 {
			p.Limit.B = 7
		} else if kind == limit.KindCalendar {
			p.Limit.C = 30 * 24 * hour
		}
		tx := ks.Begin(0)
		must(tx.SetPolicy(p))
		tx.End()
		names = append(names, p.Name)
	}
	for _, at := range []int64{now - 10*int64(time.Minute), now} {
		tx := ks.Begin(at)
		for _, name := range names {
			_, err := tx.Limit(tx.Policy([]byte(name)), []byte(name), 2, limit.Consume, fmt.Append(nil, at))
			must(err)
		}
		tx.End()
	}
	tx := ks.Begin(now)
	defer tx.End()
	month := func() *engine.Policy { return tx.Policy([]byte("calendar")) }
	must(tx.Ban(tx.Policy([]byte("log")), []byte("banned"), 3*hour))
	must(tx.SetOverride(month(), []byte("blocked"), engine.Override{Rule: policy.Block, Until: now + 2*hour, Note: "why"}))
	must(tx.SetOverride(month(), []byte("billed"), engine.Override{Rule: policy.Block, Until: now + 2*hour, Day: 15, Note: "why"}))
	must(tx.Set([]byte("number"), []byte("42"), now+hour))
	must(tx.Set([]byte("text"), []byte("abc"), now+hour))
	must(tx.Set([]byte("forever"), []byte("abc"), engine.Forever))
	return ks, append(names, "banned", "number", "text", "forever")
}

func shiftedCopy(t *testing.T, ks *engine.Keyspace, from, to int64) *engine.Keyspace {
	moved, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	moved.Advance(to)
	for all, more := ks.Dump(), true; more; {
		var chunk []byte
		chunk, more = all.Append(nil, 100)
		if chunk, err = engine.ShiftChunk(nil, chunk, from, to); err == nil {
			err = moved.Load(chunk)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return moved
}

// remains describes what is left of each key and override at now. Without times, it has only their usage.
func remains(ks *engine.Keyspace, names []string, now int64, times bool) map[string]any {
	tx := ks.Begin(now)
	defer tx.End()
	all := map[string]any{}
	for _, name := range names {
		i, _ := tx.Inspect([]byte(name))
		end, found := tx.Expiry([]byte(name))
		if found && end != engine.Forever {
			end -= now
		}
		all[name] = i.Used
		if times || (i.Kind != limit.KindFixed && i.Kind != limit.KindSliding) {
			all[name] = fmt.Sprint(i.Kind, i.Used, i.BanMs, i.Entries, i.Leases, end, found)
		}
	}
	for _, name := range []string{"blocked", "billed"} {
		o, found := tx.Override(tx.Policy([]byte("calendar")), []byte(name))
		if o.Rule == policy.Block {
			o.Until -= now
		}
		all[name] = fmt.Sprint(o, found)
	}
	return all
}

func TestKeysKeepTheirUsageAndTimeOnAnotherClock(t *testing.T) {
	from := time.Date(2030, 3, 10, 18, 20, 0, 0, time.UTC).UnixNano()
	for _, by := range []time.Duration{-8 * time.Hour, -37 * time.Minute, -50 * 365 * 24 * time.Hour, 8 * time.Hour} {
		ks, names := everyKind(t, from)
		to := from + int64(by)
		moved := shiftedCopy(t, ks, from, to)
		aligned := by%time.Hour == 0 // with the fixed and sliding windows
		for _, later := range []time.Duration{0, 55 * time.Minute, 90 * time.Minute, 150 * time.Minute, 4 * time.Hour} {
			want, got := remains(ks, names, from+int64(later), aligned), remains(moved, names, to+int64(later), aligned)
			if !aligned && later > 0 {
				for _, name := range []string{"fixed", "sliding"} {
					delete(want, name)
					delete(got, name)
				}
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("moved by %v, %v later:\n got %v\nwant %v", by, later, got, want)
			}
		}
	}
}

func TestExpiredKeysDoNotReturnOnAnEarlierClock(t *testing.T) {
	now := time.Date(2030, 3, 10, 18, 20, 0, 0, time.UTC).UnixNano()
	ks, _ := everyKind(t, now)
	moved := shiftedCopy(t, ks, now+int64(40*24*time.Hour), now)
	if keys := moved.Stats(now).Keys[0]; keys != 1 {
		t.Errorf("%d keys are left, want the one without a TTL", keys)
	}
}

// Otherwise no policies file would count as read later until the clock had caught up.
func TestShiftMovesTheTimeOfThePoliciesFile(t *testing.T) {
	const from, to = 1_900_000_000 * int64(time.Second), 1_800_000_000 * int64(time.Second)
	ks, _ := everyKind(t, from)
	tx := ks.Begin(from)
	if _, err := tx.ApplyPolicies(nil, engine.PolicyFile{Hash: "hash", Read: from - 5}); err != nil {
		t.Fatal(err)
	}
	tx.End()
	tx = shiftedCopy(t, ks, from, to).Begin(to)
	defer tx.End()
	if got, want := tx.PolicyFile(), (engine.PolicyFile{Hash: "hash", Read: to - 5}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
