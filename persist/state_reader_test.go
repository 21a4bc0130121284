package persist

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// readState is what a keyspace becomes that loads all that a StateReader gives.
func readState(t *testing.T, source string) (string, error) {
	t.Helper()
	ks := newKeyspace(t)
	r, err := OpenState(source)
	if err != nil {
		return "", err
	}
	defer r.Close()
	ks.Advance(r.Latest())
	err = r.Each(ks.Load)
	return content(ks), err
}

func TestReadStateGivesWhatLoadLoads(t *testing.T) {
	dir, want := sample(t)
	for _, source := range []string{dir, filepath.Join(dir, FileName), filepath.Join("testdata", "format1.db")} {
		want := want
		if filepath.Base(source) == "format1.db" {
			var err error
			want, err = loads(t, source)
			must(t, err)
		}
		if got, err := readState(t, source); err != nil || got != want {
			t.Errorf("%s: %v\n%s\nwant\n%s", source, err, got, want)
		}
	}
	if _, err := readState(t, t.TempDir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an empty folder: %v", err)
	}
}

func TestReadStateRefusesAStateInUse(t *testing.T) {
	dir := t.TempDir()
	f, ks := begin(t, dir, still())
	decide(t, ks, 20, 1)
	must(t, f.Save())
	if _, err := readState(t, dir); !errors.Is(err, ErrLocked) {
		t.Error(err)
	}
	must(t, f.Close(t.Context()))
	// The folder may be locked by who reads.
	lock, err := LockDir(dir)
	must(t, err)
	if got, err := readState(t, dir); err != nil || got != content(ks) {
		t.Error(err)
	}
	must(t, lock.Release())
}

// TestReadStatesCallerIsNotTheFile: what goes wrong in writing must not be blamed
// on what is read.
func TestReadStatesCallerIsNotTheFile(t *testing.T) {
	dir, _ := sample(t)
	own := errors.New("the disk of the copy is full")
	r, err := OpenState(dir)
	must(t, err)
	defer r.Close()
	n := 0
	err = r.Each(func([]byte) error {
		n++
		if n == 2 {
			return own
		}
		return nil
	})
	if err != own || n != 2 {
		t.Error(n, err)
	}
}
