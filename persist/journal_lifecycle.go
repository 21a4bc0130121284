package persist

import (
	"errors"
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/journal"
)

// JournalSuffix, ".journal", makes the name of a state file that of its journal. After a crash the two belong together.
const JournalSuffix = datadir.JournalSuffix

const (
	// journalDue is how many bytes of records cause a flush before the interval is over. They replay in about a second.
	journalDue = 64 << 20
	// journalMax limits the file, bytes. The rest is for the records that arrive during slow or failing flushes.
	journalMax = 512 << 20
	// journalCheck is how often the file is checked, and a stopped journal restarted, however long the interval is.
	journalCheck = time.Second
)

var errJournalWaits = errors.New("the journal cannot start until a flush succeeds")

// journaler ties the journal to the checkpoints. The header of each names the position at which the journal continues
// it, so a journal applies to nothing else. It belongs to the Flusher's goroutine.
//
// A journal starts, and restarts after a failure, with two checkpoints. The first names no journal, which makes the old
// file obsolete. The second names the new one.
type journaler struct {
	st     *State
	wanted bool // Options.Journal, until the last flush
	due    chan struct{}

	writer atomic.Pointer[journal.Writer] // nil: none. Info reads it too
	mark   journal.Position               // of the last cut
	orphan bool                           // the last flush found the state file removed or replaced

	logged   time.Time // when a failure was logged last
	reported bool      // this failure was logged
}

// Append implements engine.Journal.
func (j *journaler) Append(record []byte) { j.writer.Load().Append(record) }

// Checkpoint implements engine.Journal.
func (j *journaler) Checkpoint() {
	j.mark = (journal.Position{})
	if j.wanted {
		j.mark = j.writer.Load().Mark()
	}
}

func (j *journaler) path() string { return j.st.path + JournalSuffix }

// checkReplayable returns an error unless a restart would replay every change so far.
func (j *journaler) checkReplayable() error {
	if w := j.writer.Load(); w != nil {
		if err := w.Check(); err != nil || (!j.orphan && w.Stream() == j.st.hdr.journal.Stream) {
			return err
		}
	}
	return errJournalWaits
}

// recreateFile removes the file, which the header must not name, and starts a new one if that is wanted.
func (j *journaler) recreateFile() error {
	j.close()
	if err := os.Remove(j.path()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !j.wanted {
		return nil
	}
	o := &j.st.o
	w, err := journal.Create(j.path(), journal.Options{Level: engine.FormatLevel, MaxSize: o.journalMax, Due: j.due, DueAfter: o.journalDue, Stopped: j.markStopped})
	if err == nil {
		j.writer.Store(w)
		j.st.ks.(engineKeyspace).SetJournal(j)
	}
	return err
}

// markStopped runs before the first change that the journal lacks is acknowledged.
func (j *journaler) markStopped() { j.st.marker.setJournaled(func() bool { return false }) }

// isWriting reports whether there is a journal that has not stopped.
func (j *journaler) isWriting() bool {
	w := j.writer.Load()
	return w != nil && w.Err() == nil
}

func (j *journaler) close() {
	if w := j.writer.Load(); w != nil {
		j.st.ks.(engineKeyspace).SetJournal(nil)
		j.writer.Store(nil)
		j.mark = journal.Position{}
		w.Close()
	}
}

// discardIfDiskFull empties a stopped journal that may hold the disk space for which a flush has failed. Otherwise each would wait
// for the other for ever.
func (j *journaler) discardIfDiskFull(flushErr error) {
	if w := j.writer.Load(); w != nil && (errors.Is(w.Err(), journal.ErrGrow) || errors.Is(flushErr, syscall.ENOSPC)) {
		w.Discard()
	}
}

// startJournal checkpoints what Load has replayed and starts the journal. If that fails, later flushes repeat it.
func (f *Flusher) startJournal() {
	var err error
	if f.st.hdr.journal.Stream != 0 {
		err = f.job.flush(nil)
	}
	if err == nil {
		err = f.restartJournal()
	} else {
		f.NoteGrant() // the journal may have had one
	}
	if err == nil && f.st.loss != (gap.Loss{}) {
		err = f.checkpoint(nil) // stores its gap
	}
	if err == nil {
		f.st.marker.recordFlush(f.st)
	}
	if err != nil {
		f.recordFailure(err)
		f.checkJournal()
	}
}

// restartJournal follows a checkpoint that names no journal. The error is that of the state file.
func (f *Flusher) restartJournal() error {
	j := f.job.journal
	if j.writer.Load() != nil {
		f.checkJournal() // it may have stopped during the flush
	}
	err := j.recreateFile()
	if !j.wanted {
		return nil // a file that cannot be removed is never replayed
	}
	if err != nil {
		f.recordJournalStatus(err)
		return nil
	}
	err = f.job.flush(nil)
	f.checkJournal()
	return err
}

// checkJournal updates the status, and reports whether the journal needs a flush to restart.
func (f *Flusher) checkJournal() (stopped bool) {
	if !f.job.journal.wanted {
		return false
	}
	err := f.job.journal.checkReplayable()
	f.recordJournalStatus(err)
	return err != nil
}

// recordJournalStatus records and logs why the journal is stopped; nil: it works.
func (f *Flusher) recordJournalStatus(err error) {
	f.st.marker.setJournaled(func() bool { return err == nil && f.job.journal.isWriting() })
	f.mu.Lock()
	setJournalStatus(&f.info, err)
	cause := f.info.JournalError
	f.mu.Unlock()
	switch j, o := f.job.journal, &f.st.o; {
	case err != nil && o.now().Sub(j.logged) >= logEvery:
		j.logged, j.reported = o.now(), true
		o.Logger.Error("the journal has stopped: decisions go on, and a crash now loses those since the last flush", "error", cause, "file", j.path())
	case err == nil && j.reported:
		j.reported = false
		o.Logger.Info("the journal is written again", "file", j.path())
	}
}

func setJournalStatus(i *store.SaveStatus, err error) {
	if err != nil && !i.JournalFailing {
		i.JournalFailures++
	}
	if err != nil && (err != errJournalWaits || !i.JournalFailing) { // the cause says more
		i.JournalError = err.Error()
	}
	i.JournalFailing = err != nil
}

// fillStatus adds what the Flusher's goroutine, which may be busy, has not noticed yet. Any goroutine may call it.
func (j *journaler) fillStatus(i *store.SaveStatus) {
	if w := j.writer.Load(); w != nil {
		i.JournalBytes = w.Size()
		if err := w.Err(); err != nil && err != os.ErrClosed {
			setJournalStatus(i, err)
		}
	}
}
