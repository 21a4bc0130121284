//go:build integration && !race

package snapshot

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// These tests take about a second each. They make one call at a time, so the race detector could only slow them down.

// TestSnapshotsInAnyOrder writes, cancels, abandons and lists, with restarts.
func TestSnapshotsInAnyOrder(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	round := 0
	rapid.Check(t, func(t *rapid.T) {
		round++
		dir := filepath.Join(root, fmt.Sprint(round))
		retain := rapid.IntRange(1, 3).Draw(t, "retain")
		open := func() *Store { return newStore(t, dir, Options{Retain: retain}) }
		s := open()
		sizes := map[uint64]int{}
		var want []uint64 // newest first
		index := uint64(1)
		defer os.RemoveAll(dir)
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				index += uint64(rapid.IntRange(1, 1000).Draw(t, "entries"))
				sizes[index] = rapid.IntRange(0, 600_000).Draw(t, "size")
				disktest.WriteSnapshot(t, s, index, sizes[index])
				want = append([]uint64{index}, want...)
				want = want[:min(len(want), retain)]
			},
			"cancel": func(t *rapid.T) {
				sink, err := s.Create(1, index+1, 3, disktest.Nodes, 1, nil)
				if err != nil {
					t.Fatal(err)
				}
				_ = disktest.WriteInPieces(sink, 1, make([]byte, rapid.IntRange(0, 600_000).Draw(t, "size")))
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
				if got := disktest.VerifySnapshots(t, s, func(i uint64) int { return sizes[i] }); !slices.Equal(got, want) {
					t.Fatalf("%v are listed, want %v", got, want)
				}
				if got := disktest.ListDir(t, dir); len(got) != len(want) {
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
	content := disktest.RandomBytes(9, 2*durable.SyncBytes)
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
		o := Options{write: func(do func() error) error { return errors.Join(step(), do()) }}
		if at%2 == 0 { // nothing is done, or all of it and then it fails
			o.write = func(do func() error) error {
				if err := step(); err != nil {
					return err
				}
				return do()
			}
		}
		o.disk = &durable.Disk{
			Sync: func(f *os.File) error { return errors.Join(step(), durable.Default.Sync(f)) },
			Place: func(tmp, dest string) error {
				if err := step(); err != nil {
					return err
				}
				return os.Rename(tmp, dest)
			},
			SyncDir: func(dir string) error { return errors.Join(step(), durable.Default.SyncDir(dir)) },
		}
		dir := t.TempDir()
		s := newStore(t, dir, o)
		sink, err := s.Create(1, 9, 3, disktest.Nodes, 8, nil)
		if err == nil {
			if err = disktest.WriteInPieces(sink, 9, content); err != nil {
				err = errors.Join(err, sink.Cancel())
			} else {
				err = sink.Close()
			}
		}
		if n < at {
			if err != nil || len(disktest.ListDir(t, dir)) != 1 {
				t.Fatalf("nothing failed: %v", err)
			}
			break
		}
		failed++
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("step %d failed and the snapshot says %v", at, err)
		}
		if left := disktest.ListDir(t, dir); len(left) > 0 {
			t.Errorf("step %d failed and has left %q", at, left)
		}
	}
	if failed < 10 {
		t.Errorf("only %d steps were there to fail", failed)
	}
}

func TestADamagedSnapshotIsNeverAcceptedAtFullSize(t *testing.T) { corruptSnapshot(t, 400) }
