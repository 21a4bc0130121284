//go:build integration && !race

package raftlog

import (
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

// These tests take about a second each. They make one call at a time, so the race detector could only slow them down.

// TestACrashWhileEntriesAreDeletedLeavesNoGap looks at the file after every
// transaction.
func TestACrashWhileEntriesAreDeletedLeavesNoGap(t *testing.T) {
	t.Parallel()
	const n = 2000
	for name, c := range map[string]struct {
		lo, hi uint64
		size   int
		top    bool // what is left is the low end
		steps  int  // at least
	}{
		"compaction":              {1, 1500, 10, false, 1500 / deleteEntries},
		"compaction, large":       {1, 1500, 5000, false, 1500 * 5000 / deleteBytes},
		"conflict":                {301, n, 10, true, 1700 / deleteEntries},
		"conflict of all, large":  {1, n, 5000, true, n * 5000 / deleteBytes},
		"beyond the ends":         {0, 1 << 62, 10, true, n / deleteEntries},
		"nothing":                 {n + 1, n + 100, 10, true, 0},
		"nothing, the wrong way":  {5, 4, 10, false, 0},
		"one entry in the middle": {5, 5, 10, false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), datadir.LogFile)
			steps := 0
			left := n
			o := Options{NoSync: true, commit: func(do func() error) error {
				err := do()
				image := newLog(t, disktest.CopyFile(t, path), Options{NoSync: true})
				first, last := image.Bounds()
				if first != 0 && !image.HasRange(first, last) && c.lo != c.hi {
					t.Errorf("after step %d there is a gap between %d and %d", steps, first, last)
				}
				if (c.top && first > 1) || (!c.top && last != n) {
					t.Errorf("after step %d entries %d to %d are left", steps, first, last)
				}
				if gone := left - len(image.entries); gone > deleteEntries || gone < 1 || (gone > 1 && gone*c.size > deleteBytes) {
					t.Errorf("step %d has deleted %d entries", steps, gone)
				}
				left = len(image.entries)
				steps++
				must(t, image.Close())
				return err
			}}
			l := newLog(t, path, Options{NoSync: true})
			must(t, l.StoreLogs(disktest.Entries(1, n, 1, c.size)))
			must(t, l.Close())
			l = newLog(t, path, o)
			must(t, l.DeleteRange(c.lo, c.hi))
			if steps < c.steps {
				t.Errorf("%d steps, want at least %d", steps, c.steps)
			}
			if want := n - max(0, int(min(c.hi, n))-int(max(c.lo, 1))+1); left != want {
				t.Errorf("%d entries are left, want %d", left, want)
			}
			must(t, l.Close())
		})
	}
}

func TestLogSurvivesTornWritesAtFullSize(t *testing.T) { tearLogWrites(t, 6) }
