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
	importedSuffix   = ".imported" // appended to the state file's name to commit the conversion
	unfinishedSuffix = ".new"      // marks a temporary import file, which startup ignores
)

// convertStateToCluster turns a single server's state file into the cluster's initial state. The state file is
// kept, renamed with importedSuffix.
func convertStateToCluster(dir string, log *slog.Logger) error {
	file := filepath.Join(dir, persist.FileName)
	if err := syncJournal(file); err != nil {
		return fmt.Errorf("sync the journal: %w", err)
	}
	if err := writeImportFile(file, filepath.Join(dir, cluster.ImportFile), log); err != nil {
		return err
	}
	if err := persist.Rename(file, file+importedSuffix); err != nil {
		return fmt.Errorf("rename the converted state file: %w", err)
	}
	finishConversion(file)
	log.Info("converted the single server's state file to the cluster's initial state", "file", file+importedSuffix)
	return nil
}

// syncJournal fsyncs the journal left by a killed server. Otherwise a power loss could leave the state file older
// than the import file made from it, and isConversionOf would treat the two as unrelated states.
func syncJournal(file string) error {
	path := file + persist.JournalSuffix
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil // persist.OpenState handles a journal that is missing or is not a regular file
	}
	journal, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(journal.Sync(), journal.Close())
}

// finishConversion renames the state file's journal and removes its data loss marker. Errors are ignored, because
// the import file already contains the information from both.
func finishConversion(file string) {
	_ = persist.Rename(file+persist.JournalSuffix, file+importedSuffix+persist.JournalSuffix)
	_ = os.Remove(file + persist.MarkerSuffix)
}

// recoverConversion undoes or finishes a conversion that a crash has interrupted. Any other inconsistency is left
// for checkDataDir to report.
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
	// Rename durably before removing. After a plain removal, a power loss could bring the import file back next to
	// a state file that has changed since.
	if err := persist.Rename(imported, imported+unfinishedSuffix); err != nil {
		return fmt.Errorf("undo an interrupted conversion: %w", err)
	}
	log.Info("rolling back an interrupted conversion to durability strict: deleting its copy of the state file", "file", imported)
	return os.Remove(imported + unfinishedSuffix)
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isConversionOf reports whether the import file is just a copy of the intact state file: it has no cluster ID, and
// both files have the same latest decision time, to the nanosecond. The bytes cannot be compared, because the order
// of keys varies.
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

// writeImportFile converts the state file at source into an import file at dest, from which a cluster loads its
// initial state.
func writeImportFile(source, dest string, log *slog.Logger) (err error) {
	tmp := dest + unfinishedSuffix
	out, err := os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write the cluster's import file: %w", err)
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
		return fmt.Errorf("write the cluster's import file: %w", err)
	}
	return nil
}
