//go:build unix

package persist

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/journal"
)

const journalName = FileName + JournalSuffix

// journaling returns options under which nothing happens unasked.
func journaling() Options {
	o := still()
	o.Journal, o.check = true, make(chan time.Time)
	o.disk = new(durable.Unsynced)
	return o
}

// killedCopy returns the directory as kill -9 would leave it now.
func killedCopy(t *testing.T, dir string) string {
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Error(err)
	}
	return to
}

// restarts expects a state from a start in dir, and no journal after the stop.
func restarts(t *testing.T, dir string, o Options, want string) {
	t.Helper()
	f, ks := begin(t, dir, o)
	closed(t, f)
	if got := content(ks); got != want {
		t.Fatalf("the state after a restart:\n%s\nwant:\n%s", got, want)
	}
	r, err := OpenState(dir)
	must(t, err)
	defer r.Close()
	if _, err := os.Stat(filepath.Join(dir, journalName)); err == nil || r.hdr.journal.Stream != 0 {
		t.Fatal("a clean stop has left a journal")
	}
}

// The images are taken around every transaction of flushes, compactions, starts and stops, some of which fail.
func TestAKillAtAnyTransactionLosesNothing(t *testing.T) {
	dir, o, disk := t.TempDir(), journaling(), new(trouble)
	f, ks := begin(t, dir, o)
	closed(t, f)
	var want atomic.Pointer[string] // nil: the state is changing
	images := map[string]string{}
	o.chunk, o.batch, o.compact = 200, 300, 1000
	o.commit = func(do func() error) error {
		before := want.Load()
		a, err, b := killedCopy(t, dir), disk.commit(do), killedCopy(t, dir)
		if before != nil && before == want.Load() {
			images[a], images[b] = *before, *before
		}
		return err
	}
	change := func(round int) {
		want.Store(nil)
		decide(t, ks, 12, round)
		want.Store(new(content(ks)))
	}
	for life := range 2 {
		f, ks = begin(t, dir, o)
		for round, mode := range []int32{fine, failAfter, fine, failBefore, fine} {
			change(10*life + round)
			disk.mode.Store(mode)
			if err := f.Save(); (err == nil) != (mode == fine) {
				t.Fatal(mode, err)
			}
		}
		change(10*life + 9)
		if life == 1 {
			closed(t, f)
			break
		}
		disk.mode.Store(failBefore)
		over, cancel := context.WithCancel(t.Context())
		cancel()
		_ = f.Close(over)
		if err := f.Close(t.Context()); err == nil || !strings.Contains(err.Error(), "only in the journal") {
			t.Fatalf("a stop without a flush: %v", err)
		}
		disk.mode.Store(fine)
	}
	if len(images) < 30 {
		t.Errorf("only %d images", len(images))
	}
	for image, want := range images {
		restarts(t, image, journaling(), want)
	}
}

func TestACrashedDirectory(t *testing.T) {
	dir := t.TempDir()
	f, ks := begin(t, dir, journaling())
	defer closed(t, f)
	decide(t, ks, 20, 0)
	must(t, f.Save())
	saved := content(ks)
	backup := filepath.Join(t.TempDir(), "backup")
	must(t, second(Backup(killedCopy(t, dir), backup)))
	decide(t, ks, 30, 1)
	live := content(ks)

	t.Run("is replayed with the journal off", func(t *testing.T) {
		image, o := killedCopy(t, dir), journaling()
		o.Journal = false
		f, _ := begin(t, image, o)
		defer closed(t, f)
		if _, err := os.Stat(filepath.Join(image, journalName)); err == nil {
			t.Error("the journal is still there")
		}
		restarts(t, killedCopy(t, image), o, live)
	})
	t.Run("is whole for the tools", func(t *testing.T) {
		image, restored := killedCopy(t, dir), t.TempDir()
		if got, err := readState(t, image); err != nil || got != live {
			t.Errorf("OpenState: %v\n%s", err, got)
		}
		var text strings.Builder
		must(t, Inspect(image, &text, InspectOptions{Keys: true}))
		if !strings.Contains(text.String(), "records to replay") || !strings.Contains(text.String(), `"key 29"`) {
			t.Errorf("Inspect:\n%s", &text)
		}
		must(t, second(Backup(image, filepath.Join(restored, FileName))))
		restarts(t, restored, journaling(), live)
		restarts(t, image, journaling(), live)
	})
	for name, c := range map[string]struct {
		do        func(state string) error
		want, log string
	}{
		"with a restored backup": {func(state string) error { return os.Rename(backup, state) }, saved, "is discarded"},
		"without the journal":    {func(state string) error { return os.Remove(state + JournalSuffix) }, saved, "is missing"},
		"with a cut journal":     {func(state string) error { return os.Truncate(state+JournalSuffix, 36) }, saved, `level=WARN msg="the last stop was not clean: the journal is replayed up to`},
		"with an empty journal":  {func(state string) error { return os.Truncate(state+JournalSuffix, 0) }, saved, "are lost"},
	} {
		t.Run(name, func(t *testing.T) {
			image, o, log := killedCopy(t, dir), journaling(), new(bytes.Buffer)
			o.Logger = slog.New(slog.NewTextHandler(log, nil))
			must(t, c.do(filepath.Join(image, FileName)))
			restarts(t, image, o, c.want)
			if !strings.Contains(log.String(), c.log) {
				t.Errorf("the log:\n%s", log)
			}
		})
	}
	t.Run("with a record that does not apply", func(t *testing.T) {
		f.job.journal.Append([]byte("?"))
		if _, err := OpenState(killedCopy(t, dir)); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), journalName) {
			t.Error(err)
		}
	})
}

func setLarge(t *testing.T, ks *engine.Keyspace, size int) {
	tx := ks.Begin(t0)
	defer tx.End()
	must(t, tx.Set([]byte("large"), make([]byte, size), engine.Forever))
}

func TestAStoppedJournalIsReportedAndRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		ruin func(t *testing.T, path string, ks *engine.Keyspace)
		says string
	}{
		"truncated": {func(t *testing.T, path string, _ *engine.Keyspace) { must(t, os.Truncate(path, 0)) }, "truncated"},
		"removed":   {func(t *testing.T, path string, _ *engine.Keyspace) { must(t, os.Remove(path)) }, "removed"},
		"too large": {func(t *testing.T, _ string, ks *engine.Keyspace) { setLarge(t, ks, 2*journal.BlockSize) }, "size limit"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, o, disk, log, check := t.TempDir(), journaling(), new(trouble), new(bytes.Buffer), make(chan time.Time)
			o.commit, o.check, o.journalMax, o.Logger = disk.commit, check, 2*journal.BlockSize, slog.New(slog.NewTextHandler(log, nil))
			f, ks := begin(t, dir, o)
			disk.mode.Store(failBefore)
			c.ruin(t, filepath.Join(dir, journalName), ks)
			decide(t, ks, 20, 0)
			for _, failing := range []bool{true, false} {
				check <- time.Time{}
				check <- time.Time{} // the first is done
				if i := f.Info(); i.JournalFailing != failing || i.JournalFailures != 1 || !strings.Contains(i.JournalError, c.says) {
					t.Errorf("%+v", i)
				}
				disk.mode.Store(fine)
			}
			decide(t, ks, 20, 1)
			restarts(t, killedCopy(t, dir), journaling(), content(ks))
			closed(t, f)
			if !strings.Contains(log.String(), "the journal has stopped") || !strings.Contains(log.String(), "the journal is written again") {
				t.Errorf("the log:\n%s", log)
			}
		})
	}
}

func TestAStoppedJournalGivesItsSpaceToTheFlush(t *testing.T) {
	dir, o := t.TempDir(), journaling()
	o.journalMax = 2 * journal.BlockSize
	o.commit = func(do func() error) error {
		if info, err := os.Stat(filepath.Join(dir, journalName)); err == nil && info.Size() > journal.BlockSize {
			return syscall.ENOSPC
		}
		return do()
	}
	f, ks := begin(t, dir, o)
	setLarge(t, ks, 2*journal.BlockSize)
	if f.Save() == nil {
		t.Error("the disk is not full")
	}
	must(t, f.Save())
	closed(t, f)
}

func TestAGrowingJournalCausesAFlush(t *testing.T) {
	o := journaling()
	o.journalDue, o.journalMax = 100<<10, 2*journal.BlockSize
	f, ks := begin(t, t.TempDir(), o)
	defer closed(t, f)
	for n := range int64(8) {
		setLarge(t, ks, 100<<10)
		within(t, "a flush", func() {
			for poll := time.Tick(time.Millisecond); f.Info().Flushes == n; {
				<-poll
			}
		})
	}
	if i := f.Info(); i.JournalFailures > 0 {
		t.Error(i.JournalError)
	}
}

func TestTheJournalDoesNotAllocate(t *testing.T) {
	f, ks := begin(t, t.TempDir(), journaling())
	defer closed(t, f)
	var tx engine.Tx
	others := [][]byte{{1}, {2}}
	bucket, log, number := []byte("bucket"), []byte("log"), []byte("number")
	if n := testing.AllocsPerRun(1000, func() {
		ks.BeginInto(&tx, t0)
		must(t, second(tx.Throttle(bucket, limit.BucketLimit{Capacity: 1e6, Rate: rate(1, 1e9)}, 1, limit.Consume)))
		must(t, second(tx.Window(limit.KindLog, log, limit.WindowLimit{Limit: 1e4, Period: 1e9}, 1, limit.Consume)))
		must(t, second(tx.Add(number, 1)))
		tx.DeleteAll(others)
		tx.End()
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestAJournalWithoutItsStateFileCountsAsStopped(t *testing.T) {
	dir := t.TempDir()
	f, ks := begin(t, dir, journaling())
	defer closed(t, f)
	path := filepath.Join(dir, FileName)
	must(t, os.Remove(path))
	must(t, os.WriteFile(path, []byte("notes"), 0o600))
	if f.Save() == nil || !f.Info().JournalFailing {
		t.Errorf("beside another file: %+v", f.Info())
	}
	must(t, os.Remove(path))
	if f.Save() != nil || f.Info().JournalFailing {
		t.Errorf("beside a new state file: %+v", f.Info())
	}
	decide(t, ks, 20, 0)
	restarts(t, killedCopy(t, dir), journaling(), content(ks))
}
