package raftlog

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

type onLogLine func()

func (f onLogLine) Write(b []byte) (int, error) { f(); return len(b), nil }

// raft-boltdb commits while it opens the file. Here that write fails, and then the pages become unreadable.
func TestADiskThatFailsInOpenLogIsAnError(t *testing.T) {
	if path := os.Getenv(disktest.ChildEnv); path != "" {
		must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{}))
		ruin := onLogLine(func() { must(t, os.Truncate(path, 2*boltdb.PageSize)) })
		if _, err := Open(path, Options{Logger: slog.New(slog.NewTextHandler(ruin, nil))}); !errors.Is(err, syscall.EFBIG) {
			t.Fatal(err)
		}
		os.Exit(0) // a coverage profile could not be written
	}
	test := t.Name()
	eachStore(t, func(t *testing.T, store string) {
		path := filepath.Join(t.TempDir(), datadir.LogFile)
		l := newLog(t, path, Options{Store: store})
		must(t, errors.Join(l.StoreLogs(disktest.Entries(1, 100, 1, 500)), l.Close()))
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+test+"$", "-test.timeout=1m")
		cmd.Env = append(os.Environ(), disktest.ChildEnv+"="+path)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out[:min(len(out), 600)])
		}
	})
}
