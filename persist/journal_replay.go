package persist

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist/internal/fileerr"
	"github.com/stint-dev/stint/persist/internal/journal"
)

var journalKind = fileerr.Kind{
	Name:      "journal",
	IfNewer:   "use the version of stint that wrote it",
	IfDamaged: "move it away to start from the last flush",
}

// replayResult is the outcome of replaying a journal.
type replayResult struct {
	records int64
	missing bool // the state file refers to a journal that is missing or empty
}

// warnOfLoss warns about the changes that the crash may have lost.
func (done replayResult) warnOfLoss(ks *engine.Keyspace, warn func(message string, args ...any)) {
	if done.missing {
		warn("the last stop was not clean and the journal is missing or empty: changes after the last flush are lost")
		return
	}
	// Corruption is indistinguishable from a torn write at the journal's end. Log the latest replayed time, so that
	// the operator can compare it with the time of the crash.
	warn("the last stop was not clean: the journal is replayed up to its last intact record; after a power loss or disk damage, later changes are missing",
		"records", done.records, "latest", time.Unix(0, ks.Latest()).UTC())
}

// replayJournal applies the state file's journal, if any, to ks. The state file must already be loaded into ks.
func (r *StateReader) replayJournal(ks *engine.Keyspace) (done replayResult, err error) {
	if r.hdr.journal.Stream == 0 {
		return done, nil
	}
	defer func() { r.journalMissing = done.missing }()
	path := r.path + JournalSuffix
	f, err := fileerr.OpenRegular(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrForeign) {
		return replayResult{missing: true}, nil
	}
	if err != nil {
		return done, journalKind.Reject(path, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		done.missing = info.Size() == 0 // an intact journal is never empty: it is created with one block
		err = journal.Read(f, info.Size(), r.hdr.journal, engine.FormatLevel, func(record []byte) error {
			done.records++
			return ks.Replay(record)
		})
	}
	switch {
	case errors.Is(err, journal.ErrVersion):
		err = fmt.Errorf("%w: %w", ErrFormat, err)
	case errors.Is(err, engine.ErrDamaged), errors.Is(err, engine.ErrVersion):
		// The record's checksum is valid, so this is not a torn write.
		err = fileerr.Damaged("record %d: %w", done.records, err)
	}
	return done, journalKind.Reject(path, err)
}

// replayJournal replays the journal at server startup, and logs any warnings.
func (st *State) replayJournal(r *StateReader, ks *engine.Keyspace) error {
	done, err := r.replayJournal(ks)
	switch path, log := st.path+JournalSuffix, st.o.Logger; {
	case err != nil:
		return err
	case r.hdr.journal.Stream != 0:
		done.warnOfLoss(ks, log.With("file", path).Warn)
	default:
		if _, err := os.Lstat(path); err == nil {
			log.Warn("the journal does not continue this state file and is discarded", "file", path)
		}
	}
	return nil
}
