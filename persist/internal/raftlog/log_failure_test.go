package raftlog

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// TestNothingIsWrittenAfterAFailure: the system may have dropped what it could not
// write, and the next sync would say that all is well.
func TestNothingIsWrittenAfterAFailure(t *testing.T) {
	full := errors.New("file resize error: truncate x: " + syscall.ENOSPC.Error()) // as bbolt words it
	fail := false
	path := filepath.Join(t.TempDir(), datadir.LogFile)
	l := newLog(t, path, Options{commit: func(do func() error) error {
		if fail {
			return full
		}
		return do()
	}})
	must(t, l.StoreLogs(disktest.Entries(1, 3, 1, 100)))
	fail = true
	if err := l.StoreLog(disktest.Entry(4, 1, 100)); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), path) {
		t.Error(err)
	}
	fail = false
	for what, err := range map[string]error{
		"StoreLog":    l.StoreLog(disktest.Entry(4, 1, 100)),
		"Set":         l.Set([]byte("k"), nil),
		"SetUint64":   l.SetUint64([]byte("k"), 1),
		"DeleteRange": l.DeleteRange(1, 2),
	} {
		if !errors.Is(err, full) {
			t.Errorf("%s after a failure: %v", what, err)
		}
	}
	want := map[uint64]*raft.Log{}
	for _, e := range disktest.Entries(1, 3, 1, 100) {
		want[e.Index] = e
	}
	sameLog(t, l, want)
	must(t, l.Close())
	l = newLog(t, path, Options{})
	sameLog(t, l, want)
	must(t, l.Close())
}

// TestAFailedWriteIsToldBeforeTheFileIsReadAgain: bbolt's search for free pages
// after a failure may end the process.
func TestAFailedWriteIsToldBeforeTheFileIsReadAgain(t *testing.T) {
	var out bytes.Buffer
	lg := boltLogger{log: slog.New(slog.NewTextHandler(&out, nil)), path: "dir/raft.db"}
	if err := new(Log).runRecoveringPanics(func() error { lg.Errorf("writing data failed: %v", syscall.EIO); return nil }); err != syscall.EIO {
		t.Errorf("the commit goes on: %v", err)
	}
	for _, want := range []string{"level=ERROR", "could not be written", "dir/raft.db", syscall.EIO.Error()} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in %q", want, out.String())
		}
	}
}

// damagedLog returns an open log in which damage has changed the page with the key of entry 0x4242, at offset key.
func damagedLog(t *testing.T, damage func(page []byte, key int)) *Log {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{})
	t.Cleanup(func() { _ = l.Close() })
	must(t, l.StoreLogs(disktest.Entries(0x4240, 0x4340, 1, 10)))
	b, err := os.ReadFile(l.path)
	must(t, err)
	at := bytes.Index(b, boltdb.Key(0x4242))
	damage(b[at-at%boltdb.PageSize:][:boltdb.PageSize], at%boltdb.PageSize)
	_, err = l.file.WriteAt(b, 0)
	must(t, err)
	return l
}

func TestAFailedWriteToADamagedLogIsAnError(t *testing.T) {
	l := damagedLog(t, func(page []byte, _ int) { clear(page) })
	must(t, l.file.Close())
	if err := l.StoreLog(disktest.Entry(0x4341, 1, 10)); !errors.Is(err, os.ErrClosed) {
		t.Error(err)
	}
}

// Raft takes ErrLogNotFound for compaction, and panics if the entry is one that it must apply.
func TestALostEntryIsDamage(t *testing.T) {
	l := damagedLog(t, func(page []byte, key int) { page[key+7]-- })
	if err := l.GetLog(0x4242, new(raft.Log)); !errors.Is(err, fileerr.ErrDamaged) {
		t.Error(err)
	}
}

// The failed write has reported the fault, so Close only has to release the file.
func TestCloseAfterAFailedWriteUnlocksWithoutAnError(t *testing.T) {
	eachStore(t, func(t *testing.T, store string) {
		l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{Store: store})
		must(t, l.file.Close()) // bbolt's writes and its Close now fail
		if err := l.SetUint64([]byte("CurrentTerm"), 1); err == nil {
			t.Fatal("a write to a closed file succeeded")
		}
		must(t, l.Close())
		must(t, newLog(t, l.path, Options{}).Close())
	})
}

func TestCloseReportsAFaultThatNoWriteHasReported(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{})
	must(t, l.file.Close())
	if err := l.Close(); err == nil {
		t.Error("Close hid bbolt's error")
	}
}
