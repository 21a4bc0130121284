//go:build integration

package persist

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// TestAFailureWhileTheStateIsWrittenAnewIsSurvived lets each transaction after
// a removal fail in turn.
func TestAFailureWhileTheStateIsWrittenAnewIsSurvived(t *testing.T) {
	t.Parallel()
	for _, mode := range []int32{failBefore, failAfter, breakDown} {
		for nth := 1; ; nth++ {
			var disk trouble
			var calls, failures atomic.Int64 // the flusher counts
			var armed atomic.Bool
			o := small()
			o.commit = func(do func() error) error {
				disk.mode.Store(fine)
				if armed.Load() && calls.Add(1) == int64(nth) {
					failures.Add(1)
					disk.mode.Store(mode)
				}
				return disk.commit(do)
			}
			dir := filepath.Join(t.TempDir(), "state")
			f, k := start(t, dir, o)
			for i := range 3 {
				some(k, i)
				must(t, f.Save())
			}
			holds(t, f, k, dir) // and no dump goes on that could be what fails
			must(t, os.RemoveAll(dir))
			armed.Store(true)
			err := f.Save()
			if failures.Load() > 0 {
				if err == nil {
					t.Fatalf("transaction %d failed, and the save did not", nth)
				}
				if i := f.Info(); i.Changed < int64(len(k.vals)) && nth < 5 {
					t.Fatalf("transaction %d failed: %d unsaved changes of %d keys", nth, i.Changed, len(k.vals))
				}
				k.set("key1", 99)
				k.set("key2", 0)
				must(t, f.Save())
			} else {
				must(t, err)
			}
			armed.Store(false)
			holds(t, f, k, dir)
			closed(t, f)
			got, _ := peek(t, dir)
			same(t, got, k, len(k.cuts))
			if failures.Load() == 0 {
				if nth < 6 {
					t.Fatalf("all is written in %d transactions: the test sees too little", nth)
				}
				break
			}
		}
	}
}
