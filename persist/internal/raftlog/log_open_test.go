package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// TestAnEntryThatLacksAFieldIsDamaged changes the name of a field: its value must not be
// taken from the entry that was read before.
func TestAnEntryThatLacksAFieldIsDamaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), datadir.LogFile)
	l := newLog(t, path, Options{})
	must(t, l.StoreLogs(disktest.Entries(1, 2, 7, 10)))
	must(t, l.Close())
	b, err := os.ReadFile(path)
	must(t, err)
	at := bytes.LastIndex(b, []byte("Term"))
	b[at]++
	must(t, os.WriteFile(path, b, 0o600))
	if _, err := Open(path, Options{}); !errors.Is(err, fileerr.ErrDamaged) {
		t.Errorf("with a field at %d called %q: %v", at, b[at:at+4], err)
	}
}

func TestOtherFilesAreNotTakenForALog(t *testing.T) {
	write := func(b []byte) func(t *testing.T, path string) {
		return func(t *testing.T, path string) { must(t, os.WriteFile(path, b, 0o600)) }
	}
	for name, c := range map[string]struct {
		make func(t *testing.T, path string)
		kind error
	}{
		"an empty file": {write(nil), fileerr.ErrDamaged}, // a log is never empty: it would forget its votes
		"a text":        {write(bytes.Repeat([]byte("hello "), 5000)), fileerr.ErrForeign},
		"a state file": {func(t *testing.T, path string) {
			b, err := os.ReadFile("../../testdata/format1.db")
			must(t, err)
			must(t, os.WriteFile(path, b, 0o600))
		}, fileerr.ErrForeign},
		"a log of another program": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, func(tx *bolt.Tx) error {
				_, err := tx.CreateBucket([]byte(EntryBucket))
				_, err2 := tx.CreateBucket([]byte(StableBucket))
				return errors.Join(err, err2)
			})
		}, fileerr.ErrForeign},
		"a newer format": {func(t *testing.T, path string) {
			l := newLog(t, path, Options{})
			must(t, l.SetUint64(logFormatKey, logFormat+1))
			must(t, l.Close())
		}, fileerr.ErrFormat},
		"a folder": {func(t *testing.T, path string) { must(t, os.Mkdir(path, 0o700)) }, fileerr.ErrForeign},
	} {
		path := filepath.Join(t.TempDir(), datadir.LogFile)
		c.make(t, path)
		if l, err := Open(path, Options{}); !errors.Is(err, c.kind) || !disktest.IsRejection(err, path) {
			t.Errorf("%s: %v", name, err)
			if err == nil {
				l.Close()
			}
		}
	}
}

func TestALogInUseIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), datadir.LogFile)
		l := newLog(t, path, Options{})
		if _, err := Open(path, Options{}); !errors.Is(err, fileerr.ErrLocked) || !strings.Contains(err.Error(), path) {
			t.Error(err)
		}
		must(t, l.Close())
	})
}

// TestALogThatWasNotCompleteIsMadeAnew: a crash while it was made.
func TestALogThatWasNotCompleteIsMadeAnew(t *testing.T) {
	path := filepath.Join(t.TempDir(), datadir.LogFile)
	must(t, os.WriteFile(path+datadir.TempSuffix, []byte("half"), 0o600))
	l := newLog(t, path, Options{})
	sameLog(t, l, nil)
	must(t, l.Close())
	if got := disktest.ListDir(t, filepath.Dir(path)); len(got) != 1 {
		t.Errorf("the folder holds %q", got)
	}
}
