package persist

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	bolt "go.etcd.io/bbolt"
)

// TestAnEntryThatLacksAFieldIsDamaged changes the name of a field: its value must not be
// taken from the entry that was read before.
func TestAnEntryThatLacksAFieldIsDamaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFileName)
	l := newLog(t, path, LogOptions{})
	must(t, l.StoreLogs(entriesFrom(1, 2, 7, 10)))
	must(t, l.Close())
	b, err := os.ReadFile(path)
	must(t, err)
	at := bytes.LastIndex(b, []byte("Term"))
	b[at]++
	must(t, os.WriteFile(path, b, 0o600))
	if _, err := OpenLog(path, LogOptions{}); !errors.Is(err, ErrDamaged) {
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
		"an empty file": {write(nil), ErrDamaged}, // a log is never empty: it would forget its votes
		"a text":        {write(bytes.Repeat([]byte("hello "), 5000)), ErrForeign},
		"a state file": {func(t *testing.T, path string) {
			dir, _ := sample(t)
			b, err := os.ReadFile(filepath.Join(dir, FileName))
			must(t, err)
			must(t, os.WriteFile(path, b, 0o600))
		}, ErrForeign},
		"a log of another program": {func(t *testing.T, path string) {
			boltFile(t, path, func(tx *bolt.Tx) error {
				_, err := tx.CreateBucket([]byte(logBucket))
				_, err2 := tx.CreateBucket([]byte(confBucket))
				return errors.Join(err, err2)
			})
		}, ErrForeign},
		"a newer format": {func(t *testing.T, path string) {
			l := newLog(t, path, LogOptions{})
			must(t, l.SetUint64(logFormatKey, logFormat+1))
			must(t, l.Close())
		}, ErrFormat},
		"a folder": {func(t *testing.T, path string) { must(t, os.Mkdir(path, 0o700)) }, ErrForeign},
	} {
		path := filepath.Join(t.TempDir(), LogFileName)
		c.make(t, path)
		if l, err := OpenLog(path, LogOptions{}); !errors.Is(err, c.kind) || !refused(err, path) {
			t.Errorf("%s: %v", name, err)
			if err == nil {
				l.Close()
			}
		}
	}
}

func TestALogInUseIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), LogFileName)
		l := newLog(t, path, LogOptions{})
		if _, err := OpenLog(path, LogOptions{}); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), path) {
			t.Error(err)
		}
		must(t, l.Close())
	})
}

// TestALogThatWasNotCompleteIsMadeAnew: a crash while it was made.
func TestALogThatWasNotCompleteIsMadeAnew(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFileName)
	must(t, os.WriteFile(path+newSuffix, []byte("half"), 0o600))
	l := newLog(t, path, LogOptions{})
	sameLog(t, l, nil)
	must(t, l.Close())
	if got := files(t, filepath.Dir(path)); len(got) != 1 {
		t.Errorf("the folder holds %q", got)
	}
}
