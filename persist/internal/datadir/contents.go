package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Contents says which states a data directory holds. A server can start with one of them.
type Contents struct {
	State     bool // state.db: of a server with durability interval
	RaftLog   bool // raft.db or segments in raft.wal: of a node with durability strict
	Snapshots bool // they belong to the log
	Import    bool // import.stint: the restored backup of a cluster, which no node has started with yet
}

// Scan looks into a data directory. One that does not exist holds nothing.
func Scan(dir string) (c Contents, err error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return c, &fs.PathError{Op: "open", Path: dir, Err: syscall.ENOTDIR}
	}
	for name, there := range map[string]*bool{StateFile: &c.State, LogFile: &c.RaftLog, ImportFile: &c.Import} {
		_, err := os.Lstat(filepath.Join(dir, name))
		*there = err == nil
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c, fmt.Errorf("read the data directory: %w", err)
		}
	}
	segments, err := ListSegments(WALDir(filepath.Join(dir, LogFile)))
	c.RaftLog = c.RaftLog || len(segments) > 0
	if err != nil {
		return c, fmt.Errorf("read the data directory: %w", err)
	}
	snapshots, err := os.ReadDir(filepath.Join(dir, SnapshotDir))
	c.Snapshots = len(snapshots) > 0
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, fmt.Errorf("read the data directory: %w", err)
	}
	return c, nil
}

// RejectRaftState returns an error if dir has state of a Raft node, beside which a single server would start empty.
func RejectRaftState(dir string) error {
	holds, _ := Scan(dir) // an error comes again when the directory is used
	there := []bool{holds.RaftLog, holds.Snapshots, holds.Import}
	for i, name := range []string{LogFile, SnapshotDir, ImportFile} {
		if there[i] {
			return &fileerr.Error{
				Fact:     fmt.Sprintf("the directory %s holds %s of a Raft node; it was not touched", dir, name),
				Advice:   "start it with durability strict, or choose another directory",
				Sentinel: fileerr.ErrForeign, Cause: fs.ErrExist,
			}
		}
	}
	return nil
}

// RejectOrphanJournal returns an error if the missing state file at path has left its journal. No crash does that: a
// journal is created after its state file is on disk, and the conversion to a cluster's state writes ImportFile first.
func RejectOrphanJournal(path string) error {
	journal := path + JournalSuffix
	info, err := os.Lstat(journal)
	if err != nil || info.IsDir() {
		return nil // any other fault shows when the journal is created
	}
	return &fileerr.Error{
		Fact:       fmt.Sprintf("the state file %s is missing, although its journal %s is there, which has only the last changes; it was not touched", path, journal),
		Advice:     "put the file back, restore a backup with stint restore, or move the journal away to begin with no state",
		ToolAdvice: "put the file back, or use a backup",
		Sentinel:   fileerr.ErrDamaged, Cause: fs.ErrNotExist,
	}
}

// RejectStateFile returns an error if dir has a state file or has lost one, so that a new Raft log would start empty.
func RejectStateFile(dir string) error {
	holds, _ := Scan(dir)
	if !holds.State && holds.Import {
		return nil
	}
	if !holds.State {
		return RejectOrphanJournal(filepath.Join(dir, StateFile))
	}
	return &fileerr.Error{
		Fact:     fmt.Sprintf("the directory %s holds %s of a single server; it was not touched", dir, StateFile),
		Advice:   "convert it to " + ImportFile + " and move it away, or choose another directory",
		Sentinel: fileerr.ErrForeign, Cause: fs.ErrExist,
	}
}

// Create creates a directory and its parents, if they are missing.
func Create(dir string, disk *durable.Disk) error {
	if err := disk.MakeDir(dir); err != nil {
		return fmt.Errorf("create the state folder: %w", err)
	}
	return nil
}
