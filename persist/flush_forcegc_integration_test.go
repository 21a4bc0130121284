//go:build integration

package persist

import (
	"runtime"
	"testing"

	"github.com/stint-dev/stint/engine"
)

func TestCollectionsAreForcedOnlyOnRequest(t *testing.T) {
	for _, force := range []bool{false, true} {
		forces := func(what string, f func()) {
			var before, after runtime.MemStats
			runtime.GC() // the threshold follows the live heap
			runtime.ReadMemStats(&before)
			f()
			runtime.ReadMemStats(&after)
			if n := after.NumForcedGC - before.NumForcedGC; n > 0 != force {
				t.Errorf("%s with ForceGC %v forced %d collections", what, force, n)
			}
		}
		f, ks := begin(t, t.TempDir(), Options{tick: still().tick, ForceGC: force})
		tx := ks.Begin(t0)
		for i := range 128 {
			must(t, tx.Set([]byte{byte(i)}, make([]byte, minGarbageBytes/64), engine.Forever))
		}
		tx.End()
		forces("a flush", func() { closed(t, f) })
		forces("a backup", func() {
			r, err := BackupRunning(ks, t.TempDir(), Options{ForceGC: force})
			must(t, err)
			must(t, r.Close())
		})
	}
}
