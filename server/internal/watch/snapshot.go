package watch

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"
)

// maxBytes is how much of a file is compared. Larger files of policies and rules are rejected anyway.
const maxBytes = 4 << 20

var errNotRegular = errors.New("not a regular file")

// snapshot is the files of a Source at one moment.
type snapshot []entry

type entry struct {
	path string
	data []byte
	info fs.FileInfo // nil if err is set
	err  error       // unwrapped from fs.PathError, so that it can be compared with ==
}

// takeSnapshot reads the files.
func takeSnapshot(paths []string) snapshot {
	s := make(snapshot, len(paths))
	for i, path := range paths {
		e := entry{path: path}
		e.data, e.info, e.err = readRegularFile(path)
		if cause, ok := errors.AsType[*fs.PathError](e.err); ok {
			e.err = cause.Err
		}
		s[i] = e
	}
	return s
}

// readRegularFile reads up to maxBytes of a regular file. It rejects pipes and terminals without blocking or
// consuming their input.
func readRegularFile(path string) (data []byte, info fs.FileInfo, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, nil, errNotRegular // do not open the file: opening a FIFO would unblock its writer
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	info, err = f.Stat()
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, errNotRegular
	}
	data = make([]byte, min(info.Size(), maxBytes))
	n, err := f.ReadAt(data, 0) // ReadAt leaves the offset unchanged; on some systems /dev/stdin shares it with the next reader
	if err != nil && err != io.EOF {
		return nil, nil, err
	}
	return data[:n], info, nil
}

// checkRegular returns an error if a file is not regular, because it would block the watcher's call of Load.
func (s snapshot) checkRegular() error {
	for _, e := range s {
		if e.err == errNotRegular {
			return fmt.Errorf("%s: %w", e.path, e.err)
		}
	}
	return nil
}

func (s snapshot) sameContent(other snapshot) bool {
	return slices.EqualFunc(s, other, func(a, b entry) bool {
		return a.path == b.path && a.err == b.err && bytes.Equal(a.data, b.data) && (a.err != nil || a.info.Size() == b.info.Size())
	})
}

func (s snapshot) sameInodesAndModTimes(other snapshot) bool {
	return slices.EqualFunc(s, other, func(a, b entry) bool {
		if a.info == nil || b.info == nil {
			return a.err == b.err
		}
		return os.SameFile(a.info, b.info) && a.info.ModTime().Equal(b.info.ModTime())
	})
}
