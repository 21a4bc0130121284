package tools

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/persist"
)

// restoreCommand is `stint restore FILE`.
type restoreCommand struct {
	File string `arg:"" help:"Backup made by stint backup." example:"./backup.stint"`
	Dir  string `help:"Directory to create for the server. It must hold no state." default:"./stint-data" placeholder:"DIR"`

	Shard *int `help:"Restore only the shard with this ID, for the node that bootstraps it. Without it, all shards are merged into one state." placeholder:"ID"`

	ResetClock bool `help:"If the backup's clock is ahead of this machine's, set it back. Every key keeps its usage and its remaining time. This machine's clock must be right."`
}

func (c *restoreCommand) run(w io.Writer) error {
	if info, err := os.Stat(c.File); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is no regular file, so it is no backup", c.File)
	}
	// All of it is read before the directory is made: a file that is no good leaves none.
	backup, err := checkClusterBackup(c.File)
	if err == nil && backup == nil {
		err = (&inspectCommand{File: c.File}).run(io.Discard)
	}
	if err != nil {
		return err
	}
	shard, err := c.shardOf(backup)
	if err != nil {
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
	latest := int64(limit.MaxTime) // that the restored state may have
	if c.ResetClock {
		latest = max(time.Now().UnixNano(), 0)
	}
	if backup == nil {
		// The copy of a single node's state file.
		if err := lock.Release(); err != nil {
			return err
		}
		info, err := persist.BackupRewound(c.File, filepath.Join(c.Dir, persist.FileName), latest)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "restored %s into %s: %d changes, last flush %s; start the server with --dir %s, and with --durability strict to begin a cluster of it\n",
			c.File, c.Dir, info.Changes, info.Saved.UTC().Format(time.RFC3339), c.Dir)
		return errors.Join(err, warnOfJournal(w, info), c.tellOfClock(w, info.Latest, latest))
	}
	dest := filepath.Join(c.Dir, cluster.ImportFile)
	out, err := os.CreateTemp(c.Dir, cluster.ImportFile+".*.new")
	if err != nil {
		return fmt.Errorf("restore the backup: %w", err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	switch {
	case c.ResetClock:
		err = cluster.WriteRewound(out, in, shard, latest)
	case backup.Set != nil:
		err = cluster.WriteRestored(out, in, shard)
	default:
		_, err = io.Copy(out, in)
	}
	if err != nil {
		return fmt.Errorf("restore the backup: %w", err)
	}
	info, err := finishClusterBackup(out, dest)
	if err != nil {
		return err
	}
	what, next := c.File, "start a server with --durability strict --dir "+c.Dir+", or the node of a new cluster that is to bring the state along"
	switch {
	case info.Shard != 0:
		what = fmt.Sprintf("shard %d of %s", info.Shard, c.File)
		next = "start one node of a new cluster with --raft-addr and --dir " + c.Dir + ". When all shards run, connect each of the others to shard 1 with stint shards add"
	case backup.Set != nil:
		what = fmt.Sprintf("%s of %s as one state", countShards(backup), c.File)
	}
	_, err = fmt.Fprintf(w, "restored %s into %s: %d keys, latest decision %s; %s\n",
		what, c.Dir, info.Keys, time.Unix(0, info.Latest).UTC().Format(time.RFC3339), next)
	return errors.Join(err, c.tellOfClock(w, info.Latest, latest))
}

// tellOfClock says whether the clock of the restored state was set back to reset, or is still ahead. Both are unix ns.
func (c *restoreCommand) tellOfClock(w io.Writer, restored, reset int64) (err error) {
	switch ahead := time.Until(time.Unix(0, restored)); {
	case c.ResetClock && restored == reset:
		_, err = fmt.Fprintln(w, "the clock was set back to that of this machine")
	case c.ResetClock:
		_, err = fmt.Fprintln(w, "the clock of the backup is not ahead, so it is unchanged")
	case ahead > clockNotice:
		_, err = fmt.Fprintf(w, "warning: the clock of the backup is %s ahead of this machine's, and stays so. If this machine's is right, restore with --reset-clock\n", ahead.Round(time.Second))
	}
	return err
}

// clockNotice is how far a backup may be ahead without a warning, as in stint status.
const clockNotice = 5 * time.Second

// shardOf returns the shard to take out of a backup, which is nil for a single server; 0: all.
func (c *restoreCommand) shardOf(backup *cluster.BackupInfo) (int, error) {
	if c.Shard == nil {
		return 0, nil
	}
	if backup == nil || backup.Set == nil {
		return 0, fmt.Errorf("%s is no backup of a cluster with shards: restore it without --shard", c.File)
	}
	var ids []string
	for _, s := range backup.Set.Shards {
		if s.Shard == *c.Shard {
			return s.Shard, nil
		}
		ids = append(ids, strconv.Itoa(s.Shard))
	}
	return 0, fmt.Errorf("%s has no shard %d: give --shard one of %s", c.File, *c.Shard, strings.Join(ids, ", "))
}
