package persist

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

// errNameNotSynced means that a file has its new name, which a power loss may still undo.
var errNameNotSynced = errors.New("the new name may not be on disk")

// Rename renames a file within its directory, and returns when that survives a power loss. It replaces dest. The caller
// has synced the content. After an error the file may have either name.
func Rename(source, dest string) error { return onDisk.rename(source, dest) }

// RenameFile is [Rename] for package cluster, which reaches the disk only through its log.
func (*Log) RenameFile(source, dest string) error { return Rename(source, dest) }

// Publish is Rename for a backup. It fails with fs.ErrExist if dest exists, and accepts a directory that cannot be
// synced, as on some network file systems. The caller removes tmp, which may remain as a second link.
func Publish(tmp, dest string) error { return onDisk.publishBackup(tmp, dest) }

func (d *durable) rename(source, dest string) error {
	if err := os.Rename(source, dest); err != nil {
		return err
	}
	return d.syncName(dest)
}

// publish is rename by d.place, which replaces nothing.
func (d *durable) publish(tmp, dest string) error {
	if err := d.place(tmp, dest); err != nil {
		return err
	}
	return d.syncName(dest)
}

func (d *durable) publishBackup(tmp, dest string) error {
	err := d.publish(tmp, dest)
	if errors.Is(err, errNameNotSynced) && isUnsyncable(err) {
		return nil
	}
	return err
}

func (d *durable) syncName(path string) error {
	if err := d.syncFolder(filepath.Dir(path)); err != nil {
		return fmt.Errorf("%w: %w", errNameNotSynced, err)
	}
	return nil
}

// isUnsyncable reports whether the sync of a directory failed because it is write-only, or its file system has no such call.
func isUnsyncable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL)
}

// place gives a file its name, unless the name is taken. A link does both in one step. Where the file system
// has no links, place looks first.
func place(tmp, dest string) error {
	err := os.Link(tmp, dest)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := os.Lstat(dest); err == nil {
		return fs.ErrExist
	}
	return os.Rename(tmp, dest)
}

// placeUnique is place for a name that cannot be taken. It leaves no second link.
func placeUnique(tmp, dest string) error { return os.Rename(tmp, dest) }
