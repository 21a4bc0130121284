package persist

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// importFile is cluster.ImportFile. This package does not import that one.
const importFile = "import.stint"

// Contents says which states a data directory holds. A server can start with one of them.
type Contents struct {
	State     bool // state.db: of a server with durability interval
	RaftLog   bool // raft.db or segments in raft.wal: of a node with durability strict
	Snapshots bool // they belong to the log
	Import    bool // import.stint: the restored backup of a cluster, which no node has started with yet
}

// ScanDir looks into a data directory. One that does not exist holds nothing.
func ScanDir(dir string) (c Contents, err error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return c, &fs.PathError{Op: "open", Path: dir, Err: syscall.ENOTDIR}
	}
	for name, there := range map[string]*bool{FileName: &c.State, LogFileName: &c.RaftLog, importFile: &c.Import} {
		_, err := os.Lstat(filepath.Join(dir, name))
		*there = err == nil
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c, fmt.Errorf("read the data directory: %w", err)
		}
	}
	segments, err := segmentNames(walDir(filepath.Join(dir, LogFileName)))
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

// refuseRaftState returns an error if dir has state of a Raft node, beside which a State would start empty.
func refuseRaftState(dir string) error {
	holds, _ := ScanDir(dir) // an error comes again when the directory is used
	there := []bool{holds.RaftLog, holds.Snapshots, holds.Import}
	for i, name := range []string{LogFileName, SnapshotDir, importFile} {
		if there[i] {
			return &fileError{
				fact:   fmt.Sprintf("the directory %s holds %s of a Raft node; it was not touched", dir, name),
				advice: "start it with durability strict, or choose another directory",
				kind:   ErrForeign, cause: fs.ErrExist,
			}
		}
	}
	return nil
}

// refuseOrphanJournal returns an error if the missing state file at path has left its journal. No crash does that: a
// journal is created after its state file is on disk, and the conversion to a cluster's state writes importFile first.
func refuseOrphanJournal(path string) error {
	journal := path + JournalSuffix
	info, err := os.Lstat(journal)
	if err != nil || info.IsDir() {
		return nil // any other fault shows when the journal is created
	}
	return &fileError{
		fact:   fmt.Sprintf("the state file %s is missing, although its journal %s is there, which has only the last changes; it was not touched", path, journal),
		advice: "put the file back, restore a backup with stint restore, or move the journal away to begin with no state",
		tool:   "put the file back, or use a backup",
		kind:   ErrDamaged, cause: fs.ErrNotExist,
	}
}

// refuseStateFile returns an error if dir has a state file or has lost one, so that a new Raft log would start empty.
func refuseStateFile(dir string) error {
	holds, _ := ScanDir(dir)
	if !holds.State && holds.Import {
		return nil
	}
	if !holds.State {
		return refuseOrphanJournal(filepath.Join(dir, FileName))
	}
	return &fileError{
		fact:   fmt.Sprintf("the directory %s holds %s of a single server; it was not touched", dir, FileName),
		advice: "convert it to " + importFile + " and move it away, or choose another directory",
		kind:   ErrForeign, cause: fs.ErrExist,
	}
}
