package watch

import (
	"bytes"
	"errors"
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
	born int64       // see birthTime
	err  error       // unwrapped from fs.PathError, so that it can be compared with ==

	// replaced means that the content arrived in a new inode, as after a rename. A file that was deleted and
	// rewritten between two polls can look the same.
	replaced bool
}

// takeSnapshot reads the files. previous is the preceding snapshot, or nil.
func takeSnapshot(paths []string, previous snapshot) snapshot {
	s, before := make(snapshot, len(paths)), previous.byPath()
	for i, path := range paths {
		e := entry{path: path}
		e.data, e.info, e.born, e.err = readRegularFile(path)
		if e.err != nil {
			if cause := new(fs.PathError); errors.As(e.err, &cause) {
				e.err = cause.Err
			}
		} else if old := before[path]; old.info != nil {
			sameInode := os.SameFile(old.info, e.info) && old.born == e.born // a new file may reuse a freed inode number
			e.replaced = !sameInode || (old.replaced && bytes.Equal(old.data, e.data))
		}
		s[i] = e
	}
	return s
}

// readRegularFile reads up to maxBytes of a regular file. It rejects pipes and terminals without blocking or
// consuming their input.
func readRegularFile(path string) (data []byte, info fs.FileInfo, born int64, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, nil, 0, errNotRegular // do not open the file: opening a FIFO would unblock its writer
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, 0, err
	}
	defer f.Close()
	info, err = f.Stat()
	if err != nil {
		return nil, nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, 0, errNotRegular
	}
	data = make([]byte, min(info.Size(), maxBytes))
	n, err := f.ReadAt(data, 0) // ReadAt leaves the offset unchanged; on some systems /dev/stdin shares it with the next reader
	if err != nil && err != io.EOF {
		return nil, nil, 0, err
	}
	return data[:n], info, birthTime(f), nil
}

func (s snapshot) byPath() map[string]entry {
	m := make(map[string]entry, len(s))
	for _, e := range s {
		m[e.path] = e
	}
	return m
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
