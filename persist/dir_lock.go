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

// lockName is the lock file in a state folder. The file stays when the process ends. The lock itself belongs
// to the system and ends with the process.
const lockName = "lock"

// DirLock keeps other processes out of a state folder.
type DirLock struct {
	file     *os.File
	wrotePid bool // it has this process's number
}

// LockDir locks the folder of a cluster's node until Release or the end of the process, and creates it if it
// is missing. If another process uses the folder, the error wraps ErrLocked.
func LockDir(dir string) (*DirLock, error) {
	if err := datadir.Create(dir, &durable.Default); err != nil {
		return nil, err
	}
	return lockDataDir(dir, true)
}

// lockDataDir locks a folder, or returns ErrLocked at once. Without create, a folder that has no lock file is
// not in use, and the returned lock is nil. The folder may then also be read-only: a shared lock keeps servers out too.
//
// If somebody removes the lock file, a second process can lock a new one. It still cannot use the folder,
// because bbolt locks the state file and the log.
func lockDataDir(dir string, create bool) (*DirLock, error) {
	path := filepath.Join(dir, lockName)
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, &fileerr.Error{
			Fact:       fmt.Sprintf("%s is not a lock file of stint: it is no regular file; it was not touched", path),
			Advice:     "choose another folder with --dir, or move it away",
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
		return nil, fmt.Errorf("open the lock of the state folder: %w", err)
	}
	if err := lockFile(f, writable); err != nil { // over NFS, an exclusive lock needs a writable file
		defer f.Close()
		if !errors.Is(err, ErrLocked) {
			return nil, fmt.Errorf("lock the state folder %s: %w", dir, err)
		}
		user := "another process"
		if pid := readPid(f); pid > 0 {
			user = fmt.Sprintf("process %d", pid)
		}
		return nil, &fileerr.Error{
			Fact:       fmt.Sprintf("the state folder %s is in use by %s", dir, user),
			Advice:     "stop that one, or choose another folder with --dir",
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

// writePid writes the number of this process into the lock file, for people and for the error above. If the file
// contains anything else, it stays as it is.
func (l *DirLock) writePid() {
	if info, err := l.file.Stat(); err != nil || (info.Size() > 0 && readPid(l.file) <= 0) {
		return
	}
	if err := l.file.Truncate(0); err == nil {
		_, _ = l.file.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
		l.wrotePid = true
	}
}

// Release unlocks the folder.
func (l *DirLock) Release() error {
	if l == nil || l.file == nil {
		return nil
	}
	if l.wrotePid {
		_ = l.file.Truncate(0)
	}
	err := l.file.Close() // which unlocks
	l.file = nil
	return err
}

// readPid is the process number in a lock file, 0 if there is none.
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
