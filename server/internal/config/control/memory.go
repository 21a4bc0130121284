package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// The files of queued changes may use 1/uploadShare of the memory limit.
const uploadShare = 16

// admitUpload reserves memory for the files of a change until release is called. A change is always admitted if it
// is small or the only one in progress.
func (c *Controller) admitUpload(q *Change) (release func(), err error) {
	const small = 64 << 10 // bytes; any connection may buffer this much anyway
	size := int64(0)
	for _, files := range q.Files {
		for _, f := range files {
			size += int64(len(f.Text))
		}
	}
	release = func() { c.uploadBytes.Add(-size) }
	total := c.uploadBytes.Add(size)
	if total > size && size > small && total > memlimit.Limit()/uploadShare {
		release()
		return nil, &Error{Invalid, fmt.Sprintf("other changes with %d bytes of files are under way, and there is no memory for %d more: try again when they are done", total-size, size)}
	}
	return release, nil
}

// compareConfigs lists the differences between two configurations. It fails if the list and its reply would not fit
// in memory. It may use all free memory: the result is temporary, and an operator who is short of memory must still
// be able to remove large rules.
func compareConfigs(before, after diff.Config) ([]diff.Change, error) {
	budget := memlimit.Budget{Room: memlimit.Free}
	defer budget.Close()
	changes, err := diff.Compare(before, after, &budget)
	if err != nil {
		return nil, fmt.Errorf("there are too many differences to list: %w", err)
	}
	return changes, nil
}

// unpackIfMemoryAllows returns the files of a stored document, or an error if the given number of copies would not
// fit in memory.
func unpackIfMemoryAllows(k revision.Kind, packed string, copies int64) ([]revision.File, error) {
	size := revision.UnpackedSize(packed)
	if err := memlimit.Check(memlimit.Free, copies*size); err != nil {
		return nil, fmt.Errorf("the stored %s have %d bytes, and were not loaded: %w", k, size, err)
	}
	return revision.Unpack(packed)
}

// freeMemoryTimeout is how long the leader waits for a node to report its free memory, which requires a garbage
// collection.
const freeMemoryTimeout = 3 * time.Second

// checkPeerMemory returns an error if another node lacks the memory to load the rules, which every node must do
// once they are stored. need is in bytes. Nodes that do not report their memory, as when they are down, do not block
// the change.
func (c *Controller) checkPeerMemory(ctx context.Context, need int64, rollback bool) error {
	if need <= memlimit.Small {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, freeMemoryTimeout)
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
			r, err := c.callNode(ctx, m, id, &request{Room: true})
			if err != nil || r.Room == nil {
				return
			}
			available := *r.Room
			if rollback {
				available *= memlimit.ServingShare // a rollback may use all free memory, as in parseStoredDocument
			}
			if need <= available {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			name := NodeName(n.NodeID, n.shard, len(m.unknown) > 1)
			short = append(short, fmt.Errorf("node %s could not load the files: %w", name, &memlimit.Error{Need: need, Room: available}))
		})
	}
	asked.Wait()
	slices.SortFunc(short, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(short...)
}
