package persist

import (
	"path/filepath"
	"testing"
)

// Raft compacts from two goroutines: after a snapshot of its own, and after one from the leader.
func TestOverlappingCompactions(t *testing.T) {
	eachStore(t, func(t *testing.T, store string) {
		l, want := newLog(t, filepath.Join(t.TempDir(), LogFileName), LogOptions{Store: store}), logModel{}
		defer l.Close()
		ok := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ok(l.StoreLogs(want.add(entriesFrom(1, 30, 1, 10)...)))
		from, to, _ := l.next(1, 10, false)
		ok(l.DeleteRange(want.drop(1, 10)))
		ok(l.remove(from, to))
		ok(l.DeleteRange(want.drop(11, 20)))
		want.check(t, l)
	})
}
