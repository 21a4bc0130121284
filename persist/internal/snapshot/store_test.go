package snapshot

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/raftlog"
)

func newStore(t disktest.T, dir string, o Options) *Store {
	t.Helper()
	s, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestASnapshotIsReadAsItWasWritten(t *testing.T) {
	for _, size := range []int{0, 1, chunkPayload - 1, chunkPayload, chunkPayload + 1, durable.SyncBytes, 3*durable.SyncBytes + 5} {
		s := newStore(t, filepath.Join(t.TempDir(), "[a]", datadir.SnapshotDir), Options{})
		disktest.WriteSnapshot(t, s, 7, size)
		s = newStore(t, s.dir, Options{}) // a restart
		if got := disktest.VerifySnapshots(t, s, func(uint64) int { return size }); !slices.Equal(got, []uint64{7}) {
			t.Fatalf("%d bytes: %v are listed", size, got)
		}
	}
}

// A leader can send a snapshot that is older than those of its follower, which opens it after it has stored it.
func TestTheSnapshotThatWasJustStoredCanBeOpened(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir, Options{})
	disktest.WriteSnapshot(t, s, 20, 100)
	disktest.WriteSnapshot(t, s, 30, 100)
	if meta, _, err := disktest.ReadSnapshot(s, disktest.WriteSnapshot(t, s, 10, 100)); err != nil || meta.Index != 10 {
		t.Fatalf("%+v, %v", meta, err)
	}
	disktest.WriteSnapshot(t, s, 40, 100)
	if got := disktest.ListDir(t, dir); len(got) != 2 {
		t.Errorf("after the next snapshot, the folder has %q", got)
	}
}

// TestAnOlderSnapshotIsUsedOnlyIfTheLogReachesBack: without the entries in
// between, the node would forget what it has acknowledged.
func TestAnOlderSnapshotIsUsedOnlyIfTheLogReachesBack(t *testing.T) {
	type span [2]uint64
	for name, c := range map[string]struct {
		entries  []span
		good     []uint64 // snapshots, oldest first
		damaged  []uint64 // newer than those
		want     []uint64 // listed
		advising bool
	}{
		"a new node":                         {},
		"no snapshot yet":                    {entries: []span{{1, 9}}},
		"no snapshot, and entries missing":   {entries: []span{{5, 9}}, advising: true},
		"all is well":                        {[]span{{95, 120}}, []uint64{50, 100}, nil, []uint64{100}, false},
		"the log reaches further back":       {[]span{{40, 120}}, []uint64{50, 100}, nil, []uint64{100, 50}, false},
		"the log was emptied":                {nil, []uint64{50, 100}, nil, []uint64{100}, false},
		"installed, the log is older":        {[]span{{40, 70}}, []uint64{50, 100}, nil, []uint64{100}, false},
		"installed, then entries":            {[]span{{40, 70}, {101, 120}}, []uint64{50, 100}, nil, []uint64{100}, false},
		"entries after the snapshot missing": {[]span{{105, 120}}, []uint64{50, 100}, nil, nil, true},
		"damaged, the log reaches back":      {[]span{{51, 120}}, []uint64{50}, []uint64{100}, []uint64{50}, false},
		"damaged, and a gap of one":          {[]span{{52, 120}}, []uint64{50}, []uint64{100}, nil, true},
		"damaged, the log ends before":       {[]span{{40, 99}}, []uint64{50}, []uint64{100}, nil, true},
		"damaged, the log has a gap":         {[]span{{40, 70}, {101, 120}}, []uint64{50}, []uint64{100}, nil, true},
		"damaged, the log is empty":          {nil, []uint64{50}, []uint64{100}, nil, true},
		"all are damaged":                    {[]span{{40, 120}}, nil, []uint64{50, 100}, nil, true},
		"all are damaged, the log is whole":  {[]span{{1, 120}}, nil, []uint64{50, 100}, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l, err := raftlog.Open(filepath.Join(dir, datadir.LogFile), raftlog.Options{NoSync: true})
			must(t, err)
			for _, s := range c.entries {
				must(t, l.StoreLogs(disktest.Entries(s[0], s[1], 1, 1)))
			}
			s := newStore(t, filepath.Join(dir, datadir.SnapshotDir), Options{})
			for _, i := range c.good {
				disktest.WriteSnapshot(t, s, i, 10)
			}
			for _, i := range c.damaged {
				n, err := parseName(disktest.WriteSnapshot(t, s, i, 10))
				must(t, err)
				must(t, os.Truncate(s.path(n), 10_000))
			}
			err = s.Check(l)
			if c.advising {
				if err == nil || !strings.Contains(err.Error(), "let it join again") {
					t.Errorf("the sentence is: %v", err)
				}
			} else if got := disktest.VerifySnapshots(t, s, func(uint64) int { return 10 }); err != nil || fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%v are listed, want %v; %v", got, c.want, err)
			}
			must(t, l.Close())
		})
	}
}
