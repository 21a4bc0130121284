package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Disk makes a new file survive a crash of the machine. The order matters: first the content goes to disk,
// then the name, then the folder. Tests record it.
type Disk struct {
	Sync    func(f *os.File) error
	Place   func(tmp, dest string) error // names a file, unless the name is taken
	SyncDir func(dir string) error
	NoSync  bool // also turns off the syncs that bypass Sync, such as those of bbolt
}

var (
	// Synced uses the system's calls.
	Synced = Disk{Sync: (*os.File).Sync, Place: renameNoReplace, SyncDir: syncDir}
	// Unsynced is for tests, which cannot cut the power and would spend most of their time in syncs.
	Unsynced = Disk{
		Sync:    func(*os.File) error { return nil },
		Place:   renameNoReplace,
		SyncDir: func(string) error { return nil },
		NoSync:  true,
	}
	// Default is the disk of all stores: Synced, except in tests.
	Default = chooseDisk()
)

// skipSyncs is set by the linker, and only in the test binaries of make test and the control of .ci/power-cuts.
// No option or variable turns it on in a server.
var skipSyncs string

func chooseDisk() Disk {
	if skipSyncs != "" {
		return Unsynced
	}
	return Synced
}

// MakeDir is os.MkdirAll with mode 0700, and syncs the parent of each new directory.
func (d *Disk) MakeDir(dir string) error {
	var parents []string // folders that get a new name in them
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		if _, err := os.Lstat(at); !errors.Is(err, fs.ErrNotExist) || at == filepath.Dir(at) {
			break
		}
		parents = append(parents, filepath.Dir(at))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, at := range parents {
		if err := d.SyncDir(at); err != nil && !IsUnsyncable(err) {
			return err
		}
	}
	return nil
}
