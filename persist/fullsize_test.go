//go:build integration && !race

package persist

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"pgregory.net/rapid"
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
			path := filepath.Join(t.TempDir(), LogFileName)
			steps := 0
			left := n
			o := LogOptions{NoSync: true, commit: func(do func() error) error {
				err := do()
				image := newLog(t, copyFile(t, path), LogOptions{NoSync: true})
				first, last := image.bounds()
				if first != 0 && !image.holds(first, last) && c.lo != c.hi {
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
			l := newLog(t, path, LogOptions{NoSync: true})
			must(t, l.StoreLogs(entriesFrom(1, n, 1, c.size)))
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

// TestSnapshotsInAnyOrder writes, cancels, abandons and lists, with restarts.
func TestSnapshotsInAnyOrder(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	round := 0
	rapid.Check(t, func(t *rapid.T) {
		round++
		dir := filepath.Join(root, fmt.Sprint(round))
		retain := rapid.IntRange(1, 3).Draw(t, "retain")
		open := func() *Snapshots { return newSnapshots(t, dir, SnapshotOptions{Retain: retain}) }
		s := open()
		sizes := map[uint64]int{}
		var want []uint64 // newest first
		index := uint64(1)
		defer os.RemoveAll(dir)
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				index += uint64(rapid.IntRange(1, 1000).Draw(t, "entries"))
				sizes[index] = rapid.IntRange(0, 600_000).Draw(t, "size")
				writeSnapshot(t, s, index, sizes[index])
				want = append([]uint64{index}, want...)
				want = want[:min(len(want), retain)]
			},
			"cancel": func(t *rapid.T) {
				sink, err := s.Create(1, index+1, 3, someNodes, 1, nil)
				if err != nil {
					t.Fatal(err)
				}
				_ = writeTo(sink, 1, make([]byte, rapid.IntRange(0, 600_000).Draw(t, "size")))
				for range 2 {
					if err := sink.Cancel(); err != nil {
						t.Fatal(err)
					}
				}
				if err := sink.Close(); err == nil {
					t.Fatal("a cancelled snapshot was completed")
				}
				if _, err := sink.Write([]byte("x")); err == nil {
					t.Fatal("a cancelled snapshot is written to")
				}
			},
			"restart": func(t *rapid.T) { s = open() },
			"": func(t *rapid.T) {
				if got := listed(t, s, func(i uint64) int { return sizes[i] }); !slices.Equal(got, want) {
					t.Fatalf("%v are listed, want %v", got, want)
				}
				if got := files(t, dir); len(got) != len(want) {
					t.Fatalf("the folder holds %q for %v", got, want)
				}
			},
		})
	})
}

// TestADiskThatFailsLeavesNoSnapshot fails every step in turn.
func TestADiskThatFailsLeavesNoSnapshot(t *testing.T) {
	t.Parallel()
	full := &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}
	content := randomBytes(9, 2*syncBytes)
	failed := 0
	for at := 1; ; at++ {
		n := 0
		step := func() error {
			n++
			if n == at {
				return full
			}
			return nil
		}
		o := SnapshotOptions{write: func(do func() error) error { return errors.Join(step(), do()) }}
		if at%2 == 0 { // nothing is done, or all of it and then it fails
			o.write = func(do func() error) error {
				if err := step(); err != nil {
					return err
				}
				return do()
			}
		}
		o.disk = &durable{
			sync: func(f *os.File) error { return errors.Join(step(), onDisk.sync(f)) },
			place: func(tmp, dest string) error {
				if err := step(); err != nil {
					return err
				}
				return os.Rename(tmp, dest)
			},
			syncFolder: func(dir string) error { return errors.Join(step(), onDisk.syncFolder(dir)) },
		}
		dir := t.TempDir()
		s := newSnapshots(t, dir, o)
		sink, err := s.Create(1, 9, 3, someNodes, 8, nil)
		if err == nil {
			if err = writeTo(sink, 9, content); err != nil {
				err = errors.Join(err, sink.Cancel())
			} else {
				err = sink.Close()
			}
		}
		if n < at {
			if err != nil || len(files(t, dir)) != 1 {
				t.Fatalf("nothing failed: %v", err)
			}
			break
		}
		failed++
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("step %d failed and the snapshot says %v", at, err)
		}
		if left := files(t, dir); len(left) > 0 {
			t.Errorf("step %d failed and has left %q", at, left)
		}
	}
	if failed < 10 {
		t.Errorf("only %d steps were there to fail", failed)
	}
}

func TestADamagedSnapshotIsNeverAcceptedAtFullSize(t *testing.T) { corruptSnapshot(t, 400) }

func TestADamagedFileIsNotTouchedAtFullSize(t *testing.T) { openCorruptFiles(t, 509) }

func TestLogSurvivesTornWritesAtFullSize(t *testing.T) { tearLogWrites(t, 6) }
