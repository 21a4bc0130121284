package engine

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// refusedBy has a key refused in all ways, and says what should be remembered then.
func refusedBy(t *testing.T, tx *Tx) (want map[string]string) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	set := func(name, spec string) {
		p, wrong := policy.Parse([]byte(name), bytes.Fields([]byte(spec)))
		if wrong != nil {
			t.Fatal(wrong)
		}
		must(tx.SetPolicy(p))
	}
	set("p", "3 1/m")
	set("window", "fixed-window 3 1m")
	set("shadow", "3 1/m SHADOW")
	set("bans", "3 1/m BAN 2 1m 10s")
	set("scaled", "6 1/m SCALE 50")
	must(tx.SetOverride(tx.Policy([]byte("p")), []byte("p:blocked"), Override{Rule: policy.Block, Until: tx.Now() + 5*second}))
	for range 6 {
		_, err := tx.Throttle([]byte("plain"), bucket(3, 1, 60*second), 1, limit.Consume)
		must(err)
		_, err = tx.Window(limit.KindFixed, []byte("plain window"), limit.WindowLimit{Limit: 5, Period: 60 * second}, 1, limit.Consume)
		must(err)
		for _, key := range []string{"p:k", "p:blocked", "window:k", "shadow:k", "bans:k", "scaled:k"} {
			name, _, _ := strings.Cut(key, ":")
			_, err = tx.Limit(tx.Policy([]byte(name)), []byte(key), 1, limit.Consume, nil)
			must(err)
		}
		_, err = tx.Limit(tx.Policy([]byte("p")), []byte("p:peeked"), 9, limit.Peek, nil)
		must(err)
		p, shadow := tx.Policy([]byte("p")), tx.Policy([]byte("shadow"))
		_, err = tx.LimitAll([]Request{{Policy: p, Key: []byte("p:all"), Cost: 2}, {Policy: p, Key: []byte("p:other"), Cost: 1}, {Policy: shadow, Key: []byte("shadow:all"), Cost: 9}})
		must(err)
	}
	return map[string]string{
		"plain": "3 quota 60000", "plain window": "1 quota 20000", "p:k": "3 quota 60000", "p:blocked": "6 blocked 5000",
		"window:k": "3 quota 20000", "shadow:k": "3 shadow 0", "bans:k": "3 banned 60000", "scaled:k": "3 reduced 120000",
		"p:peeked": "", "p:all": "5 quota 60000", "p:other": "", "shadow:all": "1 shadow 0",
	}
}

// TestRefusalsAreRememberedWithTheirReason fails when one is forgotten, or remembered that nobody was told.
func TestRefusalsAreRememberedWithTheirReason(t *testing.T) {
	const at = t0 - t0%(60*second) + 40*second
	for where, run := range map[string]func(*Keyspace) map[string]string{
		"directly": func(ks *Keyspace) map[string]string {
			tx := ks.Begin(at)
			defer tx.End()
			return refusedBy(t, tx)
		},
		"in an overlay": func(ks *Keyspace) map[string]string {
			o := ks.NewOverlay()
			refusedBy(t, o.Begin(at)) // this is not agreed on
			want := refusedBy(t, o.Begin(at))
			if all, _ := ks.Begin(at).Refusals([]byte("p:k"), 1); all != nil {
				t.Errorf("%+v is remembered before it is known to hold", all)
			}
			o.AddCounts()
			return want
		},
	} {
		t.Run(where, func(t *testing.T) {
			ks := newKeyspace(t, Options{})
			ks.BeginRefusals(at - 7)
			want := run(ks)
			tx := ks.Begin(at)
			for key, want := range want {
				all, since := tx.Refusals([]byte(key), 100)
				got := ""
				for _, r := range all {
					got += fmt.Sprint(r.Refused, " ", r.Reason, " ", r.WaitMs)
				}
				if got != want || since != at-7 || (all != nil && all[0].Minute != at-40*second) {
					t.Errorf("%s: %q since %d, %+v, want %q", key, got, since, all, want)
				}
			}
			last, since := tx.FindRefused([]byte("WinDow"), 2)
			if len(last) != 2 || string(last[0].Key) != "window:k" || last[0].Refused != 3 || string(last[1].Key) != "plain window" || since != at-7 {
				t.Errorf("since %d, keys with window are %+v", since, last)
			}
			last, _ = tx.FindRefused([]byte("window"), 1)
			if len(last) != 1 {
				t.Errorf("one key was asked for: %+v", last)
			}
			tx.Select(1)
			if all, _ := tx.Refusals([]byte("plain"), 100); all != nil {
				t.Errorf("another database has %+v", all)
			}
		})
	}
}

// TestRefusalsAreCountedBesideEachOther fails when one is lost between goroutines, or a reader races.
func TestRefusalsAreCountedBesideEachOther(t *testing.T) {
	const workers, each = 4, 500
	ks := newKeyspace(t, Options{Shards: 2})
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			tx := ks.Begin(t0)
			defer tx.End()
			for i := range each {
				for key := range 4 {
					if _, err := tx.Throttle([]byte{'k', byte(key)}, still(1), 2, limit.Consume); err != nil {
						t.Error(err)
					}
				}
				tx.Refusals([]byte{'k', byte(i % 4)}, 1)
			}
		})
	}
	all.Wait()
	for key := range 4 {
		if got, _ := ks.Begin(t0).Refusals([]byte{'k', byte(key)}, 2); len(got) != 1 || got[0].Refused != workers*each {
			t.Errorf("key %d has %+v, want one run of %d", key, got, workers*each)
		}
	}
}

// TestRefusalsOfFailureModesAreShown adds one that the engine did not decide.
func TestRefusalsOfFailureModesAreShown(t *testing.T) {
	ks := newKeyspace(t, Options{})
	tx := ks.Begin(t0)
	tx.AddRefusal([]byte("k"), policy.ReasonClosed, 1000)
	runs, _ := tx.Refusals([]byte("k"), 2)
	top := tx.Top(true, 2)
	if len(runs) != 1 || runs[0].Refused != 1 || runs[0].Reason != policy.ReasonClosed || len(top) != 1 || top[0].Estimate != 1 {
		t.Errorf("%+v, %+v, want one refusal in each", runs, top)
	}
	if s := ks.Stats(t0); s.Refused != 0 {
		t.Errorf("%d decisions of the engine have refused, want none", s.Refused)
	}
}

// TestAnotherStateKeepsTheRefusals loads a snapshot, as a node does that was away for long.
func TestAnotherStateKeepsTheRefusals(t *testing.T) {
	ks := newKeyspace(t, Options{})
	ks.BeginRefusals(t0 - 1)
	refused := func() int {
		tx := ks.Begin(t0)
		defer tx.End()
		all, _ := tx.Refusals([]byte("k"), 10)
		found, _ := tx.FindRefused([]byte("k"), 10)
		return len(all) + len(found)
	}
	tx := ks.Begin(t0)
	if _, err := tx.Throttle([]byte("k"), still(1), 2, limit.Consume); err != nil {
		t.Fatal(err)
	}
	tx.End()
	ks.Reset()
	if refused() != 2 {
		t.Error("the refusals are gone with the state")
	}
	ks.BeginRefusals(t0)
	if refused() != 0 {
		t.Error("the refusals should be gone")
	}
}
