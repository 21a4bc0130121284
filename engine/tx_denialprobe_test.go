package engine

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

func TestAProbeLeavesNoTrace(t *testing.T) {
	const now, hour = 1e18, 3600e9
	perHours := func(n int64) limit.BucketLimit {
		return limit.BucketLimit{Capacity: 1, Rate: limit.Rate{Count: 1, Period: n * hour}}
	}
	ks, err := New(Options{})
	if err != nil {
		t.Fatal(err)
	}
	key, log := []byte("k"), limit.WindowLimit{Limit: 2, Period: hour}
	tx := ks.Begin(now)
	_, _ = tx.Throttle(key, perHours(2), 1, limit.Consume)
	_, _ = tx.Window(limit.KindLog, []byte("log"), log, 1, limit.Consume)
	tx.End()
	deny := func(tx *Tx) { _, _ = tx.Throttle(key, perHours(2), 1, limit.Consume) }

	p, before := ks.NewProbe(), ks.Stats(now)
	for name, request := range map[string]func(*Tx){
		"nothing":           func(*Tx) {},
		"an admission":      func(tx *Tx) { _, _ = tx.Throttle([]byte("new"), perHours(2), 1, limit.Consume) },
		"an entry of a log": func(tx *Tx) { _, _ = tx.Window(limit.KindLog, []byte("log"), log, 1, limit.Consume) },
		"a longer limit":    func(tx *Tx) { _, _ = tx.Throttle(key, perHours(3), 1, limit.Consume) },
		"a disputed limit":  func(tx *Tx) { _, _ = tx.Throttle(key, perHours(1), 1, limit.Consume) },
		"a note, then more": func(tx *Tx) { deny(tx); tx.TooCostly(key, 2, 1); tx.AbandonProbe() },
		"a failure mode":    func(tx *Tx) { tx.CountUndecided(key, policy.FailClosed, 1) },
	} {
		for range 10 { // a dispute shows only when it is repeated
			request(p.Begin(now, FormatLevel, FormatLevel))
			if p.Denied() {
				t.Fatalf("%s is a plain denial", name)
			}
		}
		notes, _ := ks.TooCostly().Take()
		if after := ks.Stats(now); !reflect.DeepEqual(after, before) || len(notes) > 0 {
			t.Errorf("%s leaves %+v and the notes %v, want %+v", name, after, notes, before)
		}
	}

	deny(p.Begin(now, FormatLevel, FormatLevel))
	if !p.Denied() || ks.Stats(now).Refused != 0 {
		t.Fatal("a denial is not plain, or counts before it is used")
	}
	p.Count()
	if ks.Stats(now).Refused != 1 {
		t.Errorf("it counts %d times", ks.Stats(now).Refused)
	}

	tx = p.Begin(now, FormatLevel, FormatLevel)
	deny(tx)
	tx.TooCostly(key, 2, 1)
	if !p.Denied() {
		t.Fatal("a cost above the capacity is no plain denial")
	}
	p.Count()
	if notes, _ := ks.TooCostly().Take(); len(notes) != 1 {
		t.Errorf("it leaves the notes %v", notes)
	}
}

func TestAProbeUsesUpNoVictims(t *testing.T) {
	s := newSite(t, "replicated", smallMemory)
	s.setPolicy("fixed-window 1000000 1d")
	s.flood(0, 2000)
	victims := len(s.ks.receipts.victims.list)
	p := s.ks.NewProbe()
	tx := p.Begin(s.now, FormatLevel, FormatLevel)
	tx.putResetMarker(bytes.Repeat([]byte("k"), 200), s.now+second) // as a conversion does
	if left := len(s.ks.receipts.victims.list); victims == 0 || left != victims || p.Denied() {
		t.Errorf("%d of %d victims are left", left, victims)
	}
}
