package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Until the directory is fsynced, a power loss may undo a rename while keeping later writes to other files. Renames
// that must be durable therefore go through this file, which a test enforces.

// ErrNameNotSynced means that a rename succeeded but the directory fsync failed, so a power loss may still undo the
// rename.
var ErrNameNotSynced = errors.New("the directory fsync failed, so the rename may not be durable")

// Rename renames a file, replacing dest, and fsyncs the directory.
func (d *Disk) Rename(source, dest string) error {
	if err := os.Rename(source, dest); err != nil {
		return err
	}
	return d.syncParentDir(dest)
}

// Publish is like Rename, but uses d.Place, which by default does not replace an existing dest.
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

// IsUnsyncable reports whether a directory fsync failed because the directory is write-only or the file system does
// not support the call.
func IsUnsyncable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL)
}

// renameNoReplace gives tmp the name dest, and fails if dest exists. It uses a hard link, which is atomic and
// leaves tmp for the caller to remove. Without hard links, it checks for dest and then renames.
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

// PlaceUnique is a Disk.Place for a dest that is known to be unique. It is a plain rename, so tmp does not remain
// as a second link.
func PlaceUnique(tmp, dest string) error { return os.Rename(tmp, dest) }
