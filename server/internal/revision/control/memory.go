package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/internal/memlimit"
)

// uploadShare is the part of the memory limit for the files of changes that wait for their turn.
const uploadShare = 16

// admitUpload counts the files of a change until release is called. A change that is alone or small is always admitted.
func (c *Controller) admitUpload(q *Change) (release func(), err error) {
	const small = 64 << 10 // bytes, which any connection's buffer may hold
	size := int64(0)
	for _, files := range q.Files {
		for _, f := range files {
			size += int64(len(f.Text))
		}
	}
	release = func() { c.uploaded.Add(-size) }
	total := c.uploaded.Add(size)
	if total > size && size > small && total > memlimit.Limit()/uploadShare {
		release()
		return nil, &Error{Invalid, fmt.Sprintf("other changes with %d bytes of files are under way, and there is no memory for %d more: try again when they are done", total-size, size)}
	}
	return release, nil
}

// roomTimeout is how long the leader waits for a node to tell its free memory, which takes a garbage collection.
const roomTimeout = 3 * time.Second

// checkRoom returns an error if another node lacks the memory to load rules that take need bytes. Once they are stored,
// it would have to. A node that is down, or of a release that cannot tell, holds up no change.
func (c *Controller) checkRoom(ctx context.Context, need int64) error {
	if need <= memlimit.Small {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	m := c.members()
	var mu sync.Mutex
	var short []error
	var asked sync.WaitGroup
	for id, n := range m.byID {
		if id == m.self {
			continue
		}
		asked.Go(func() {
			r, err := c.call(ctx, m, id, &request{Room: true})
			if err != nil || r.Room == nil || need <= *r.Room {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			name := NodeName(n.NodeID, n.shard, len(m.unknown) > 1)
			short = append(short, fmt.Errorf("node %s could not load the files: %w", name, &memlimit.Error{Need: need, Room: *r.Room}))
		})
	}
	asked.Wait()
	slices.SortFunc(short, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(short...)
}
