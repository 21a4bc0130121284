package snapshot

import (
	"errors"
	"io/fs"
	"sync"

	"github.com/stint-dev/stint/persist/internal/durable"
)

// remove deletes the file at path, if it exists. A large file is freed in steps, unless a reader still has it open.
func (s *Store) remove(path string) error {
	orphan, size, err := unlinkFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if orphan == nil {
		return err
	}
	defer orphan.Close()
	// Readers register before they open the file, and the file is now unlinked, so this check misses no reader.
	if s.readers.has(path) {
		return nil
	}
	// Fsync the directory before truncating. Otherwise a power loss could bring back a truncated snapshot.
	if s.o.disk.SyncDir(s.dir) == nil && !isOpenElsewhere(orphan) {
		durable.Shrink(orphan, size, s.o.truncate)
	}
	return nil
}

// readerCounts counts the readers of each file.
type readerCounts struct {
	mu     sync.Mutex
	byPath map[string]int
}

// add registers a reader of path until release is called. release is idempotent.
func (c *readerCounts) add(path string) (release func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byPath == nil {
		c.byPath = map[string]int{}
	}
	c.byPath[path]++
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.byPath[path]--
		if c.byPath[path] == 0 {
			delete(c.byPath, path)
		}
	})
}

func (c *readerCounts) has(path string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byPath[path] > 0
}

// removeOldSnapshots keeps the newest Options.Retain usable snapshots and deletes the older ones. It never deletes
// the snapshot just stored. If the leader sent that snapshot, Raft opens it next, even if this follower has newer
// snapshots from an earlier leader.
func (s *Store) removeOldSnapshots(stored fileName) {
	names, err := s.listNames()
	if err != nil {
		s.o.Logger.Warn("old snapshots could not be removed", "error", err)
		return
	}
	s.cleanups.Add(1)
	kept := 0
	for _, n := range names {
		if kept < s.o.Retain {
			if s.readHeader(n) != nil {
				kept++
			}
		} else if n == stored {
			continue
		} else if err := s.remove(s.path(n)); err != nil {
			s.o.Logger.Warn("an old snapshot could not be removed", "error", err)
		}
	}
}
