package datadir

import (
	"errors"
	"io/fs"
	"os"
	"strings"
)

// The names in a data directory that tell which kind of state it holds.
const (
	StateFile     = "state.db" // a single server's state
	JournalSuffix = ".journal" // appended to the state file's name
	LogFile       = "raft.db"
	WALSuffix     = ".wal" // suffix of the WAL directory and of each segment file
	SnapshotDir   = "snapshots"
	ImportFile    = "import.stint" // duplicates cluster.ImportFile, because persist must not import cluster
)

// TempSuffix marks an incomplete file. Such files found at startup were left by a crash and are removed.
const TempSuffix = ".new"

// WALDir is the directory with the segments of the log at path.
func WALDir(path string) string { return strings.TrimSuffix(path, ".db") + WALSuffix }

// ListSegments lists the segment files in dir, which may be missing.
func ListSegments(dir string) (names []string, err error) {
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range list {
		if strings.HasSuffix(e.Name(), WALSuffix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}
