package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/persist"
)

// The conversion to durability strict copies the state file to a cluster.ImportFile, and commits by renaming the state
// file. After a crash, the next start undoes a conversion that has not committed, and finishes one that has.

const (
	importedSuffix   = ".imported" // of the state file after the commit
	unfinishedSuffix = ".new"      // of an import that no start uses
)

// convertStateToCluster makes a single server's state the one that the cluster begins with. The file stays, under another name.
func convertStateToCluster(dir string, log *slog.Logger) error {
	file := filepath.Join(dir, persist.FileName)
	if err := syncJournal(file); err != nil {
		return fmt.Errorf("sync the journal: %w", err)
	}
	if err := writeImportFile(file, filepath.Join(dir, cluster.ImportFile), log); err != nil {
		return err
	}
	if err := persist.Rename(file, file+importedSuffix); err != nil {
		return fmt.Errorf("put the state file aside: %w", err)
	}
	finishConversion(file)
	log.Info("the state of a single node becomes that of the cluster", "file", file+importedSuffix)
	return nil
}

// syncJournal syncs the journal that a killed server has left. Otherwise a power loss could leave the state file older
// than its import, and isConversionOf would take them for two states.
func syncJournal(file string) error {
	path := file + persist.JournalSuffix
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil // persist.OpenState judges that
	}
	journal, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(journal.Sync(), journal.Close())
}

// finishConversion clears away what lay beside the state file. The import has the journal's changes and the marker's
// loss, so a failure costs nothing.
func finishConversion(file string) {
	_ = persist.Rename(file+persist.JournalSuffix, file+importedSuffix+persist.JournalSuffix)
	_ = os.Remove(file + persist.MarkerSuffix)
}

// recoverConversion undoes or finishes a conversion that a crash has interrupted. It leaves all else to checkDataDir.
func recoverConversion(dir string, log *slog.Logger) error {
	contents, err := persist.ScanDir(dir)
	if err != nil || !contents.Import || contents.RaftLog || contents.Snapshots {
		return err
	}
	lock, err := persist.LockDir(dir) // another process may be converting right now
	if err != nil {
		return err
	}
	defer func() { _ = lock.Release() }()

	file := filepath.Join(dir, persist.FileName)
	imported := filepath.Join(dir, cluster.ImportFile)
	if isMissing(file) && !isMissing(file+importedSuffix) {
		finishConversion(file)
		return nil
	}
	if !isConversionOf(imported, file) {
		return nil
	}
	// After a plain removal, a power loss could bring the import back beside a state file that has moved on.
	if err := persist.Rename(imported, imported+unfinishedSuffix); err != nil {
		return fmt.Errorf("undo an interrupted conversion: %w", err)
	}
	log.Info("an interrupted conversion to durability strict is undone: its copy of the state file is deleted", "file", imported)
	return os.Remove(imported + unfinishedSuffix)
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isConversionOf reports whether an import is only a copy of an intact state file: it comes from no cluster, and its
// latest decision is the same to the nanosecond. The bytes cannot be compared, because the order of keys varies.
func isConversionOf(imported, file string) bool {
	state, err := persist.OpenState(file)
	if err != nil {
		return false
	}
	defer state.Close()
	in, err := os.Open(imported)
	if err != nil {
		return false
	}
	defer in.Close()
	info, err := cluster.CheckBackup(in)
	if err != nil || info.Cluster != "" || info.Latest != state.Latest() {
		return false
	}
	return state.Each(func([]byte) error { return nil }) == nil
}

// writeImportFile makes a state file into a file that a cluster begins with.
func writeImportFile(source, dest string, log *slog.Logger) (err error) {
	tmp := dest + unfinishedSuffix
	out, err := os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write the state for the cluster: %w", err)
	}
	defer func() {
		if err != nil {
			_ = out.Close()
			_ = os.Remove(tmp)
		}
	}()
	state, err := persist.OpenState(source)
	if err != nil {
		return err
	}
	defer state.Close()
	if warning := state.Warning(); warning != "" {
		log.Warn(warning, "file", source+persist.JournalSuffix, "latest", time.Unix(0, state.Latest()).UTC())
	}
	err = cluster.WriteConverted(out, state.Latest(), state.Loss(), state.Each)
	if err == nil {
		err = out.Sync()
	}
	if err == nil {
		err = out.Close()
	}
	if err == nil {
		err = persist.Rename(tmp, dest)
	}
	if err != nil {
		return fmt.Errorf("write the state for the cluster: %w", err)
	}
	return nil
}
