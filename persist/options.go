package persist

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/stint-dev/stint/persist/internal/durable"
)

// Options of a State.
type Options struct {
	Interval time.Duration // between two flushes; 0: a second
	Logger   *slog.Logger  // for failures, recoveries and compactions; nil: none
	Version  string        // of the program, stored in the file; up to 255 bytes

	// ForceGC runs the garbage collector during large writes and returns memory to the system after them, which
	// keeps the heap from doubling. It affects the whole process, so it suits a program that runs nothing else.
	ForceGC bool

	// Journal appends each change to a second file, without fsync, so that a crash of the process loses nothing. Load
	// replays the journal of a crash in any case.
	Journal bool

	// BackupClock dates the backup of a running server, where the gap of its restore begins; nil: time.Now.
	BackupClock func() time.Time

	created int64 // of the file that a backup copies, unix ns; 0: now

	// For tests.
	now     func() time.Time         // wall clock
	tick    <-chan time.Time         // instead of a ticker
	compact uint64                   // instead of compactFrom, bytes
	batch   int                      // instead of batchBytes
	chunk   int                      // instead of chunkBytes
	commit  func(func() error) error // around every transaction
	disk    *durable.Disk            // instead of durable.Default
	during  func()                   // within every transaction, before it does anything

	check      <-chan time.Time // instead of a ticker of journalCheck
	journalDue uint64           // instead of the constant
	journalMax int64            // likewise
}

func (o Options) withDefaults() Options {
	if o.Interval <= 0 {
		o.Interval = time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.now == nil {
		o.now = time.Now
	}
	if o.compact == 0 {
		o.compact = compactFrom
	}
	if o.batch == 0 {
		o.batch = batchBytes
	}
	if o.chunk == 0 {
		o.chunk = chunkBytes
	}
	o.journalDue, o.journalMax = cmp.Or(o.journalDue, journalDue), cmp.Or(o.journalMax, journalMax)
	if o.disk == nil {
		o.disk = &durable.Default
	}
	if o.commit == nil {
		o.commit = func(f func() error) error { return f() }
	}
	return o
}
