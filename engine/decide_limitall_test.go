package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// ofEachKind is a policy of every algorithm, of so many units in an hour or so.
func ofEachKind(units int64) (all []*Policy) {
	for _, k := range []limit.Kind{1, 2, 3, 4, 5, 6, limit.KindCalendar} {
		p := policy.Policy{Kind: k, Limit: limit.Params{A: units, C: 3600 * second}, Scale: 100}
		switch {
		case k <= limit.KindLeak:
			p.Limit = still(units).Params()
		case k == limit.KindCalendar:
			p.Limit.C *= 24
		}
		under := NewPolicy(p)
		all = append(all, &under)
	}
	return all
}

// requests are one for each policy, on keys that begin alike.
func requests(policies []*Policy, name string, cost int64) []Request {
	all := make([]Request, len(policies))
	for i, p := range policies {
		all[i] = Request{Policy: p, Key: fmt.Append(nil, name, " ", i), Cost: cost, ID: []byte(name)}
	}
	return all
}

// TestALimitAllAtTheMemoryLimitIsAllOrNothing fails when one that lacks memory leaves
// anything, when what needs none is refused, or when memory grows past the limit by more
// than pages that were begun.
func TestALimitAllAtTheMemoryLimitIsAllOrNothing(t *testing.T) {
	const most = 1 << 20
	policies := ofEachKind(5)
	for where, begin := range map[string]func(ks *Keyspace) (tx *Tx, end func()){
		"directly": func(ks *Keyspace) (*Tx, func()) {
			tx := ks.Begin(t0)
			return tx, tx.End
		},
		"in an overlay": func(ks *Keyspace) (*Tx, func()) {
			o := ks.NewOverlay()
			return o.Begin(t0), func() {
				if err := ks.Apply(t0, o.Append(nil)); err != nil {
					t.Error(err)
				}
			}
		},
	} {
		t.Run(where, func(t *testing.T) {
			ks := newKeyspace(t, Options{MaxMemory: most, Shards: 4})
			run := func(all []Request) (int, error) {
				tx, end := begin(ks)
				defer end()
				return tx.LimitAll(all)
			}
			n, refused := 0, 0
			for ; n < 5000 && refused < 100; n++ {
				at, err := run(requests(policies, fmt.Sprint("new", n), 1))
				if err == nil && at < 0 {
					continue
				}
				refused++
				if !errors.Is(err, ErrOOM) || at < 0 || at >= len(policies) {
					t.Fatalf("%d, %v, want ErrOOM and a request that needs memory", at, err)
				}
			}
			if n < 1000 || refused < 100 {
				t.Fatalf("%d of %d were refused", refused, n)
			}
			s := ks.Stats(t0)
			if s.Memory > most+256<<10 {
				t.Errorf("%d bytes are used, the limit is %d", s.Memory, most)
			}
			if s.Keys[0] != int64((n-refused)*len(policies)) {
				t.Errorf("%d keys after %d decisions on %d each", s.Keys[0], n-refused, len(policies))
			}
			tx := ks.Begin(t0)
			for i := range n {
				found := 0
				for _, r := range requests(policies, fmt.Sprint("new", i), 0) {
					if info, ok := tx.Inspect(r.Key); ok && info.Used == 1 {
						found++
					}
				}
				if found != 0 && found != len(policies) {
					t.Fatalf("of %d there are %d keys", i, found)
				}
			}
			tx.End()
			// Without leases and logs, whose entries take memory.
			there := requests(policies[:4], "new1", 1)
			for used := int64(2); used <= 6; used++ {
				at, err := run(there)
				if err != nil || (at < 0) != (used <= 5) {
					t.Errorf("unit %d of keys that are there: %d, %v", used, at, err)
				}
			}
			if at, err := run(requests(policies, "unknown", 6)); at != 0 || err != nil {
				t.Errorf("a refusal of keys that are not there: %d, %v", at, err)
			}
			if at, err := run(requests(policies, "unknown", 0)); at != -1 || err != nil {
				t.Errorf("a look at keys that are not there: %d, %v", at, err)
			}
			if now := ks.Stats(t0).Memory; now > s.Memory {
				t.Errorf("that took %d bytes", now-s.Memory)
			}
			// When all have run out they make room by themselves.
			ks.Advance(t0 + 1<<61)
			if at, err := run(requests(policies, "later", 1)); at != -1 || err != nil {
				t.Errorf("with nothing but keys that are as new: %d, %v", at, err)
			}
		})
	}
}

// TestALimitAllTakesThePlacesOfOthers fails when at the memory limit, where single decisions
// on new keys use what others have left, those of a LimitAll are refused, or grow past it.
func TestALimitAllTakesThePlacesOfOthers(t *testing.T) {
	ks := newKeyspace(t, Options{MaxMemory: 1 << 20, Shards: 4})
	n := fillUp(t, ks, t0, still(5))
	before := ks.Stats(t0).Memory
	tx := ks.Begin(t0)
	defer tx.End()
	for i := 0; i < n; i += 2 {
		if !tx.Delete([]byte(fmt.Sprint("key:", t0, i))) {
			t.Fatal(i)
		}
	}
	ks.SetMaxMemory(1)
	p, admitted := ofEachKind(5)[0], 0
	for i := range n {
		all := []Request{{Policy: p, Key: fmt.Append(nil, "new:", t0, i), Cost: 1}, {Policy: p, Key: fmt.Append(nil, "its:", t0, i), Cost: 1}}
		if _, err := tx.LimitAll(all); err == nil {
			admitted += 2
		} else if err != ErrOOM {
			t.Fatal(err)
		}
	}
	tx.End()
	if admitted < n/2*95/100 {
		t.Errorf("%d new keys in the places of %d", admitted, n/2)
	}
	if now := ks.Stats(t0).Memory; now > before+8<<10 { // the index may be spread anew
		t.Errorf("that took %d bytes", now-before)
	}
}

// TestAPolicyOfAnotherKindAtTheMemoryLimit fails when what it would replace is gone although
// there was no memory for the new state.
func TestAPolicyOfAnotherKindAtTheMemoryLimit(t *testing.T) {
	policies := ofEachKind(5)
	for _, old := range policies {
		for _, next := range policies {
			if old.Kind == next.Kind {
				continue
			}
			ks := newKeyspace(t, Options{Shards: 1})
			tx := ks.Begin(t0)
			if _, err := tx.Limit(old, []byte("k"), 2, limit.Consume, []byte("id")); err != nil {
				t.Fatal(err)
			}
			ks.SetMaxMemory(1)
			ks.budget.Force(ks.budget.Above(stepsToGrow)) // uses up the headroom of existing keys
			left := int64(2)                              // usage carries over, and leases are none
			if old.Kind == limit.KindLeases || next.Kind == limit.KindLeases {
				left = 4
			}
			want := inspect(tx, "k")
			d, err := tx.Limit(next, []byte("k"), 1, limit.Consume, []byte("id"))
			if got := inspect(tx, "k"); err == ErrOOM && got != want {
				t.Errorf("%v after %v: no memory, and the key holds %s, held %s", next.Kind, old.Kind, got, want)
			} else if (err != nil && err != ErrOOM) || (err == nil && (d.Remaining != left || tx.Kind([]byte("k")) != next.Kind)) {
				t.Errorf("%v after %v: %+v, %v, holds %s", next.Kind, old.Kind, d, err, got)
			}
			tx.End()
		}
	}
}
