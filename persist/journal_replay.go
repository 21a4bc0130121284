package persist

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist/internal/journal"
)

var journalKind = fileKind{
	name:    "journal",
	newer:   "use the version of stint that wrote it",
	damaged: "move it away to begin with the last flush",
}

// replayed says what became of a journal.
type replayed struct {
	records int64
	missing bool // the state file names one that is not there, or was emptied
}

// report warns of what the crash may have cost.
func (done replayed) report(ks *engine.Keyspace, warn func(message string, args ...any)) {
	if done.missing {
		warn("the last stop was not clean and the journal is missing or empty: changes after the last flush are lost")
		return
	}
	// Damage looks like the journal's end, so only the operator can tell whether this is the time of the crash.
	warn("the last stop was not clean: the journal is replayed up to its last intact record; after a power loss or disk damage, later changes are missing",
		"records", done.records, "latest", time.Unix(0, ks.Latest()).UTC())
}

// replay applies the journal that the state file names, if any, to a keyspace that has loaded the file.
func (r *StateReader) replay(ks *engine.Keyspace) (done replayed, err error) {
	if r.hdr.journal.Stream == 0 {
		return done, nil
	}
	defer func() { r.journalMissing = done.missing }()
	path := r.path + JournalSuffix
	f, err := openRegular(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrForeign) {
		return replayed{missing: true}, nil
	}
	if err != nil {
		return done, journalKind.refuse(path, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		done.missing = info.Size() == 0 // even a new journal has a block
		err = journal.Read(f, info.Size(), r.hdr.journal, engine.FormatLevel, func(record []byte) error {
			done.records++
			return ks.Replay(record)
		})
	}
	switch {
	case errors.Is(err, journal.ErrVersion):
		err = fmt.Errorf("%w: %w", ErrFormat, err)
	case errors.Is(err, engine.ErrDamaged), errors.Is(err, engine.ErrVersion):
		// Its checksum is right, so no crash has caused this.
		err = damaged("record %d: %w", done.records, err)
	}
	return done, journalKind.refuse(path, err)
}

// replay is StateReader.replay for a server that starts.
func (st *State) replay(r *StateReader, ks *engine.Keyspace) error {
	done, err := r.replay(ks)
	switch path, log := st.path+JournalSuffix, st.o.Logger; {
	case err != nil:
		return err
	case r.hdr.journal.Stream != 0:
		done.report(ks, log.With("file", path).Warn)
	default:
		if _, err := os.Lstat(path); err == nil {
			log.Warn("the journal does not continue this state file and is discarded", "file", path)
		}
	}
	return nil
}

// merge loads the file and its journal into r.merged, if it names one or holds patches. Unlike whole values,
// neither can be passed on.
func (r *StateReader) merge() error {
	if r.hdr.journal.Stream == 0 && !r.hasPatches() {
		return nil
	}
	ks, err := engine.New(engine.Options{Unwatched: true})
	if err != nil {
		return err
	}
	if err := r.load(engineKeyspace{ks}); err != nil {
		return refuse(r.path, err)
	}
	r.merged = ks
	done, err := r.replay(ks)
	if r.hdr.journal.Stream != 0 {
		done.report(ks, func(message string, _ ...any) { r.warning = message })
	}
	return err
}

// eachMerged is Each after merge.
func (r *StateReader) eachMerged(use func(changes []byte) error) (err error) {
	var chunk []byte
	for all, more := r.merged.Dump(), true; more && err == nil; {
		chunk, more = all.Append(chunk[:0], chunkBytes)
		if len(chunk) > 0 {
			err = use(chunk)
		}
	}
	return err
}

// backupMerged is Backup after merge. The copy names no journal.
func (r *StateReader) backupMerged(dest string, disk durable) (BackupInfo, error) {
	o := Options{Version: r.hdr.writtenBy, created: r.hdr.created, now: r.backupTime, disk: &durable{relaxed: true}}.defaults()
	path := backupName(filepath.Dir(dest))
	st, err := writeFile(path, o, r.merged.Dump(), r.merged.Latest(), nil)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("write the backup: %w", err)
	}
	defer os.Remove(path)
	st.pin.Close()
	f, err := os.OpenFile(path, os.O_RDWR, 0) // Windows cannot sync a read-only handle
	if err != nil {
		return BackupInfo{}, fmt.Errorf("write the backup: %w", err)
	}
	defer f.Close()
	info, err := finishBackup(f, dest, disk)
	info.Source, info.Warning = r.path, r.warning
	return info, err
}
