package persist

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// lockName is the lock file in a data directory. When the process exits, the OS releases the lock, but the file
// stays.
const lockName = "lock"

// DirLock keeps other processes out of a data directory.
type DirLock struct {
	file     *os.File
	wrotePid bool // the lock file contains this process's PID
}

// LockDir locks a cluster node's data directory, creating it if necessary. The lock is held until Release or
// process exit. If another process holds the lock, the error wraps ErrLocked.
func LockDir(dir string) (*DirLock, error) {
	if err := datadir.Create(dir, &durable.Default); err != nil {
		return nil, err
	}
	return lockDataDir(dir, true)
}

// lockDataDir locks dir without blocking, or returns ErrLocked. If create is false, a directory without a lock file
// counts as unused, and the returned lock is nil. If create is false and the lock file is read-only, it takes a
// shared lock, which also keeps servers out.
//
// If the lock file is deleted, a second process can lock a new file. That process still cannot use the directory,
// because bbolt locks the state file and the Raft log.
func lockDataDir(dir string, create bool) (*DirLock, error) {
	path := filepath.Join(dir, lockName)
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, &fileerr.Error{
			Fact:       fmt.Sprintf("%s is not a lock file of stint: it is not a regular file; it was not touched", path),
			Advice:     "choose another directory with --dir, or move it away",
			ToolAdvice: fileerr.NameStateFile,
			Sentinel:   ErrForeign, Cause: fs.ErrInvalid,
		}
	}
	flag := os.O_RDWR
	if create {
		flag |= os.O_CREATE
	}
	f, err := os.OpenFile(path, flag, 0o600)
	writable := err == nil
	if !create && !writable {
		f, err = os.Open(path)
	}
	if !create && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open the lock of the data directory: %w", err)
	}
	if err := lockFile(f, writable); err != nil { // over NFS, an exclusive lock needs a writable file
		defer f.Close()
		if !errors.Is(err, ErrLocked) {
			return nil, fmt.Errorf("lock the data directory %s: %w", dir, err)
		}
		user := "another process"
		if pid := readPid(f); pid > 0 {
			user = fmt.Sprintf("process %d", pid)
		}
		return nil, &fileerr.Error{
			Fact:       fmt.Sprintf("the data directory %s is in use by %s", dir, user),
			Advice:     "stop that process, or choose another directory with --dir",
			ToolAdvice: "the state of a running server is changing; stop it first",
			Sentinel:   ErrLocked, Cause: err,
		}
	}
	l := &DirLock{file: f}
	if writable {
		l.writePid()
	}
	return l, nil
}

// writePid writes this process's PID to the lock file, for operators and for the "in use" error. A file that
// contains anything other than a PID is left unchanged.
func (l *DirLock) writePid() {
	if info, err := l.file.Stat(); err != nil || (info.Size() > 0 && readPid(l.file) <= 0) {
		return
	}
	if err := l.file.Truncate(0); err == nil {
		_, _ = l.file.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
		l.wrotePid = true
	}
}

// Release unlocks the directory.
func (l *DirLock) Release() error {
	if l == nil || l.file == nil {
		return nil
	}
	if l.wrotePid {
		_ = l.file.Truncate(0)
	}
	err := l.file.Close() // closing releases the lock
	l.file = nil
	return err
}

// readPid returns the PID in a lock file, or 0 if there is none.
func readPid(f *os.File) int {
	b := make([]byte, 32)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return 0
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b[:n])))
	if err != nil {
		return 0
	}
	return pid
}
