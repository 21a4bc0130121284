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

// Contents lists the kinds of state in a data directory. A server cannot start from both a state file and Raft
// state.
type Contents struct {
	State     bool // state.db, written with --durability interval
	RaftLog   bool // raft.db or segments in raft.wal, written with --durability strict
	Snapshots bool // Raft snapshots, which go with the Raft log
	Import    bool // import.stint, the initial state of a new cluster, waiting to be imported
}

// Scan reports the contents of a data directory. A missing directory counts as empty.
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

// RejectRaftState returns an error if dir holds a Raft node's state. A single server would ignore that state and
// start empty.
func RejectRaftState(dir string) error {
	holds, _ := Scan(dir) // an error is ignored here, because it recurs when the directory is used
	there := []bool{holds.RaftLog, holds.Snapshots, holds.Import}
	for i, name := range []string{LogFile, SnapshotDir, ImportFile} {
		if there[i] {
			return &fileerr.Error{
				Fact:     fmt.Sprintf("the directory %s holds %s of a Raft node; it was not touched", dir, name),
				Advice:   "start the server with --durability strict, or choose another directory",
				Sentinel: fileerr.ErrForeign, Cause: fs.ErrExist,
			}
		}
	}
	return nil
}

// RejectOrphanJournal is called when the state file at path is missing. It returns an error if that file's journal
// exists. A crash does not cause this error: a journal is created only after its state file is durable, and a
// conversion to a cluster writes ImportFile before it moves the state file away.
func RejectOrphanJournal(path string) error {
	journal := path + JournalSuffix
	info, err := os.Lstat(journal)
	if err != nil || info.IsDir() {
		return nil // other problems are reported when the journal is created
	}
	return &fileerr.Error{
		Fact:       fmt.Sprintf("the state file %s is missing, although its journal %s exists; the journal holds only the latest changes; it was not touched", path, journal),
		Advice:     "put the file back, restore a backup with stint restore, or move the journal away to start with an empty state",
		ToolAdvice: "put the file back, or use a backup",
		Sentinel:   fileerr.ErrDamaged, Cause: fs.ErrNotExist,
	}
}

// RejectStateFile returns an error if dir holds a single server's state file or an orphaned journal. A new Raft log
// would ignore that state and start empty. An orphaned journal is accepted if dir also holds ImportFile.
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
		return fmt.Errorf("create the data directory: %w", err)
	}
	return nil
}
