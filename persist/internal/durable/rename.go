package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// A power loss may undo a rename and keep later writes to other files, until the directory is synced. So all renames of
// the program are in this file, and a test keeps them here.

// ErrNameNotSynced means that a file has its new name, which a power loss may still undo.
var ErrNameNotSynced = errors.New("the new name may not be on disk")

// Rename renames a file, replacing dest, and syncs the directory.
func (d *Disk) Rename(source, dest string) error {
	if err := os.Rename(source, dest); err != nil {
		return err
	}
	return d.syncParentDir(dest)
}

// Publish is Rename by d.Place, which replaces nothing.
func (d *Disk) Publish(tmp, dest string) error {
	if err := d.Place(tmp, dest); err != nil {
		return err
	}
	return d.syncParentDir(dest)
}

// PublishBackup is Publish, but accepts a directory that cannot be synced.
func (d *Disk) PublishBackup(tmp, dest string) error {
	err := d.Publish(tmp, dest)
	if errors.Is(err, ErrNameNotSynced) && IsUnsyncable(err) {
		return nil
	}
	return err
}

func (d *Disk) syncParentDir(path string) error {
	if err := d.SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("%w: %w", ErrNameNotSynced, err)
	}
	return nil
}

// IsUnsyncable reports whether the sync of a directory failed because it is write-only, or its file system has no such call.
func IsUnsyncable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL)
}

// renameNoReplace gives a file its name, unless the name is taken. A link does both in one step. Where the file system
// has no links, place looks first.
func renameNoReplace(tmp, dest string) error {
	err := os.Link(tmp, dest)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := os.Lstat(dest); err == nil {
		return fs.ErrExist
	}
	return os.Rename(tmp, dest)
}

// PlaceUnique is a Disk.Place for a name that cannot be taken. It leaves no second link.
func PlaceUnique(tmp, dest string) error { return os.Rename(tmp, dest) }
