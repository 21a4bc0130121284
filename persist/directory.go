package persist

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// importFile is cluster.ImportFile. This package does not import that one.
const importFile = "import.stint"

// refuseRaftState returns an error if dir has state of a Raft node, beside which a State would start empty.
func refuseRaftState(dir string) error {
	for _, name := range []string{LogFileName, SnapshotDir, importFile} {
		if hasState(filepath.Join(dir, name)) {
			return &fileError{
				fact:   fmt.Sprintf("the directory %s holds %s of a Raft node; it was not touched", dir, name),
				advice: "start it with durability strict, or choose another directory",
				kind:   ErrForeign, cause: fs.ErrExist,
			}
		}
	}
	return nil
}

// refuseStateFile returns an error if dir has a state file, beside which a new Raft log would start empty.
func refuseStateFile(dir string) error {
	if !hasState(filepath.Join(dir, FileName)) {
		return nil
	}
	return &fileError{
		fact:   fmt.Sprintf("the directory %s holds %s of a single server; it was not touched", dir, FileName),
		advice: "convert it to " + importFile + " and move it away, or choose another directory",
		kind:   ErrForeign, cause: fs.ErrExist,
	}
}

// hasState reports whether path exists and is not an empty directory.
func hasState(path string) bool {
	if entries, err := os.ReadDir(path); err == nil {
		return len(entries) > 0
	}
	_, err := os.Lstat(path)
	return err == nil
}
