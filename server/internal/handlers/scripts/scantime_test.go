package scripts

import (
	"strconv"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/command"
)

// TestListingKeysExtendsTheBudget gives a script on 25,000 keys 100 ms more, but only if it lists them all.
func TestListingKeysExtendsTheBudget(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	direct := ks.Begin(1e18)
	for i := range 25_000 {
		key := []byte(strconv.Itoa(i))
		if _, err := direct.Window(limit.KindFixed, key, limit.WindowLimit{Limit: 1, Period: 1e9}, 1, limit.Consume); err != nil {
			t.Fatal(err)
		}
	}
	ignore := func([]byte, string) {}
	listOne := func(tx *engine.Tx) { tx.Scan(0, 1, ignore) }
	listAllTwice := func(tx *engine.Tx) {
		for range 2 {
			for cursor := tx.Scan(0, 1000, ignore); cursor != 0; {
				cursor = tx.Scan(cursor, 1000, ignore)
			}
		}
	}
	useLog := func(tx *engine.Tx) { // an object, so Atomic locks its stripe
		_, _ = tx.Window(limit.KindLog, []byte("log"), limit.WindowLimit{Limit: 9, Period: 1e9}, 1, limit.Consume)
	}
	useLog(direct)
	direct.End()
	o := ks.NewOverlay()
	for _, c := range []struct {
		name   string
		first  func(*engine.Tx)
		work   time.Duration
		goesOn bool
	}{
		{"listing all keys", listAllTwice, 320 * time.Millisecond, true},
		{"listing all keys", listAllTwice, 351 * time.Millisecond, false},
		{"listing one key", listOne, 255 * time.Millisecond, false},
		{"a log", useLog, 251 * time.Millisecond, false},
	} {
		var goesOn bool
		ks.Atomic(o, 1e18, func(tx *engine.Tx) bool {
			c.first(tx)
			r := runner{Library: New(), ctx: &command.Ctx{Tx: tx}, number: 1}
			defer r.releaseSlotAndThread()
			r.Continue()
			r.Continue()
			r.cpuAtStart = threadCPUTime() - c.work
			goesOn = r.Continue() > 0
			return false
		})
		if goesOn != c.goesOn {
			t.Errorf("after %s and %v of work the script goes on: %v, want %v", c.name, c.work, goesOn, c.goesOn)
		}
	}
}
