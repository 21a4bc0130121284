package tools

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/persist"
)

// restoreCommand is `stint restore FILE`.
type restoreCommand struct {
	File string `arg:"" help:"Backup made by stint backup." example:"./backup.stint"`
	Dir  string `help:"Directory to create for the server. It must hold no state." default:"./stint-data" placeholder:"DIR"`
}

func (c *restoreCommand) run(w io.Writer) error {
	if info, err := os.Stat(c.File); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is no regular file, so it is no backup", c.File)
	}
	// All of it is read before the directory is made: a file that is no good leaves none.
	if err := (&inspectCommand{File: c.File}).run(io.Discard); err != nil {
		return err
	}
	lock, err := persist.LockDir(c.Dir)
	if file := (*fs.PathError)(nil); errors.As(err, &file) {
		return fmt.Errorf("%w: choose another directory with --dir", err)
	} else if err != nil {
		return err
	}
	defer func() { _ = lock.Release() }()
	holds, err := persist.ScanDir(c.Dir)
	if err != nil {
		return err
	}
	if holds != (persist.Contents{}) {
		return fmt.Errorf("the directory %s holds a state already: choose an empty one with --dir", c.Dir)
	}
	in, err := os.Open(c.File)
	if err != nil {
		return fmt.Errorf("open the backup: %w", err)
	}
	defer in.Close()
	if !isClusterBackup(in) {
		// The copy of a single node's state file.
		if err := lock.Release(); err != nil {
			return err
		}
		info, err := persist.Backup(c.File, filepath.Join(c.Dir, persist.FileName))
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "restored %s into %s: %d changes, last flush %s; start the server with --dir %s, and with --durability strict to begin a cluster of it\n",
			c.File, c.Dir, info.Changes, info.Saved.UTC().Format(time.RFC3339), c.Dir)
		return errors.Join(err, warnOfJournal(w, info))
	}
	dest := filepath.Join(c.Dir, cluster.ImportFile)
	out, err := os.CreateTemp(c.Dir, cluster.ImportFile+".*.new")
	if err != nil {
		return fmt.Errorf("restore the backup: %w", err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	if _, err := io.Copy(out, in); err != nil {
		return fmt.Errorf("restore the backup: %w", err)
	}
	info, err := finishClusterBackup(out, dest)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "restored %s into %s: %d keys, latest decision %s; start a server with --durability strict --dir %s, or the node of a new cluster that is to bring the state along\n",
		c.File, c.Dir, info.Keys, time.Unix(0, info.Latest).UTC().Format(time.RFC3339), c.Dir)
	return err
}
