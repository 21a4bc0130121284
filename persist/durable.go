package persist

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/stint-dev/stint/persist/internal/boltfile"
)

// durable makes a new file survive a crash of the machine. The order matters: first the content goes to disk,
// then the name, then the folder. Tests record it.
type durable struct {
	sync       func(f *os.File) error
	place      func(tmp, dest string) error
	syncFolder func(dir string) error
	relaxed    bool // as bbolt does not sync either
}

var (
	// syncedDisk uses the system's calls.
	syncedDisk = durable{sync: (*os.File).Sync, place: place, syncFolder: syncFolder}
	// unsyncedDisk is for tests, which cannot cut the power and would spend most of their time in syncs.
	unsyncedDisk = durable{
		sync:       func(*os.File) error { return nil },
		place:      place,
		syncFolder: func(string) error { return nil },
		relaxed:    true,
	}
	onDisk = chooseDisk()
)

// skipSyncs is set by the linker, and only in the test binaries of make test and the control of .ci/power-cuts.
// No option or variable turns it on in a server.
var skipSyncs string

func chooseDisk() durable {
	if skipSyncs != "" {
		return unsyncedDisk
	}
	return syncedDisk
}

// MakeDir is os.MkdirAll with mode 0700, and returns when the new directories survive a power loss.
func MakeDir(dir string) error { return onDisk.makeDir(dir) }

// makeFolder creates the state folder and the folders above it, if they are missing.
func makeFolder(dir string, disk *durable) error {
	if err := disk.makeDir(dir); err != nil {
		return fmt.Errorf("create the state folder: %w", err)
	}
	return nil
}

func (d *durable) makeDir(dir string) error {
	var above []string // folders that get a new name in them
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		if _, err := os.Lstat(at); !errors.Is(err, fs.ErrNotExist) || at == filepath.Dir(at) {
			break
		}
		above = append(above, filepath.Dir(at))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, at := range above {
		if err := d.syncFolder(at); err != nil && !isUnsyncable(err) {
			return err
		}
	}
	return nil
}

// openRegular opens a file for reading. Opening a pipe would wait for a writer, and opening a device may do
// anything. So everything except a regular file, or a link to one, is ErrForeign and is not opened.
func openRegular(path string) (*os.File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, foreign("it is no regular file")
	}
	return os.Open(path)
}

// openDatabase opens a bbolt database that is only read, without mapping it.
func openDatabase(path string) (*os.File, *boltfile.File, error) {
	f, err := openRegular(path)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Size() == 0 {
		err = damaged("it is empty")
	}
	var b *boltfile.File
	if err == nil {
		b, err = boltfile.Open(f, info.Size())
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, b, nil
}
