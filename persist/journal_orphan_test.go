//go:build unix

package persist

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

// orphanedJournal returns the directory of a killed server without its state file, and where that file is now.
func orphanedJournal(t *testing.T) (dir, away, state string) {
	live := t.TempDir()
	f, ks := begin(t, live, journaling())
	defer closed(t, f)
	decide(t, ks, 20, 0)
	must(t, f.Save())
	decide(t, ks, 30, 1)
	dir, away = killedCopy(t, live), filepath.Join(t.TempDir(), "away")
	must(t, os.Rename(filepath.Join(dir, FileName), away))
	return dir, away, content(ks)
}

func TestAJournalWithoutItsStateFileIsRejected(t *testing.T) {
	dir, away, state := orphanedJournal(t)
	path, before := filepath.Join(dir, FileName), disktest.ListDir(t, dir)
	for name, err := range map[string]error{
		"a start":          second(Open(dir, journaling())),
		"without journal":  second(Open(dir, still())),
		"a strict start":   second(OpenLog(filepath.Join(dir, LogFileName), LogOptions{})),
		"a backup":         second(Backup(dir, filepath.Join(t.TempDir(), "backup"))),
		"inspect":          Inspect(dir, io.Discard, InspectOptions{}),
		"inspect the file": Inspect(path, io.Discard, InspectOptions{}),
	} {
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), path+" is missing") || !strings.Contains(err.Error(), "put the file back") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if after := disktest.ListDir(t, dir); !slices.Equal(after, before) {
		t.Errorf("the directory had %v, and has %v", before, after)
	}

	emptied := killedCopy(t, dir)
	must(t, os.Remove(filepath.Join(emptied, journalName)))
	f, _ := begin(t, emptied, journaling())
	closed(t, f)

	must(t, os.Rename(away, path))
	restarts(t, dir, journaling(), state)
}

func TestNoCrashLeavesAJournalThatIsRejected(t *testing.T) {
	t.Run("at the first start", func(t *testing.T) {
		dir, o := t.TempDir(), journaling()
		var images []string
		o.commit = func(do func() error) error {
			images = append(images, killedCopy(t, dir))
			err := do()
			images = append(images, killedCopy(t, dir))
			return err
		}
		f, ks := begin(t, dir, o)
		closed(t, f)
		for _, image := range images {
			restarts(t, image, journaling(), content(ks))
		}
	})
	t.Run("in the conversion to a cluster's state", func(t *testing.T) {
		dir, _, _ := orphanedJournal(t) // the state file is renamed before its journal
		must(t, os.WriteFile(filepath.Join(dir, datadir.ImportFile), nil, 0o600))
		for range 2 { // the second time, the import is done
			log, err := OpenLog(filepath.Join(dir, LogFileName), LogOptions{})
			must(t, err)
			must(t, log.Close())
			must(t, os.RemoveAll(filepath.Join(dir, datadir.ImportFile)))
		}
	})
}
