package snapshot

import (
	"errors"
	"io/fs"
	"sync"

	"github.com/stint-dev/stint/persist/internal/durable"
)

// remove deletes a file of the folder, which may be missing. A large one is freed step by step, unless it is still read.
func (s *Store) remove(path string) error {
	orphan, size, err := unlinkFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if orphan == nil {
		return err
	}
	defer orphan.Close()
	// Readers are counted before they open the file, so none can come after this check.
	if s.readers.has(path) {
		return nil
	}
	// Without the sync, a power loss could bring the name back with a part of the file.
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

// add counts a reader until release is called, which may happen more than once.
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

// removeOldSnapshots removes all snapshots that are older than the newest usable ones, but not stored, which was just completed.
// If a leader has sent it, Raft opens it next, and the follower may have newer ones from an earlier leader.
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
