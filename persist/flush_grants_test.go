package persist

import (
	"errors"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

func TestSaveGrantsFlushesOnlyWhileOneIsUnflushed(t *testing.T) {
	o := journaling()
	disk := new(trouble)
	o.commit = disk.commit
	f, ks := begin(t, t.TempDir(), o)
	defer closed(t, f)
	round := 0
	saveOn := func(mode int32, want error) {
		t.Helper()
		round++
		decide(t, ks, 1, round)
		disk.mode.Store(mode)
		if err := f.SaveGrants(); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		disk.mode.Store(fine)
	}
	saveOn(failBefore, nil)
	f.NoteGrant()
	saveOn(failBefore, disktest.ErrDisk)
	saveOn(failAfter, disktest.ErrDisk)
	saveOn(fine, nil)
	saveOn(failBefore, nil)
	f.NoteGrant()
	must(t, f.Save())
	saveOn(failBefore, nil)
}

func TestAGrantDuringAFlushNeedsTheNext(t *testing.T) {
	o := journaling()
	granting := make(chan *Flusher, 1)
	o.during = func() {
		if len(granting) > 0 {
			(<-granting).NoteGrant()
		}
	}
	f, ks := begin(t, t.TempDir(), o)
	defer closed(t, f)
	decide(t, ks, 1, 0)
	granting <- f
	must(t, f.Save())
	decide(t, ks, 1, 1)
	must(t, f.SaveGrants())
	if n := f.Info().Changed; n != 0 {
		t.Errorf("%d changes are unflushed", n)
	}
}

func TestAReplayedJournalMayHaveUnflushedGrants(t *testing.T) {
	dir := t.TempDir()
	o := journaling()
	killed, ks := begin(t, dir, o)
	defer closed(t, killed)
	decide(t, ks, 1, 0)
	disk := new(trouble)
	started := false
	o.commit = func(do func() error) error {
		if started {
			return disk.commit(do)
		}
		started = true // Start fails unless its first write succeeds
		return do()
	}
	disk.mode.Store(failBefore)
	f, _ := begin(t, killedCopy(t, dir), o)
	defer closed(t, f)
	if err := f.SaveGrants(); !errors.Is(err, disktest.ErrDisk) {
		t.Errorf("got %v, want %v", err, disktest.ErrDisk)
	}
	disk.mode.Store(fine)
	must(t, f.SaveGrants())
}
