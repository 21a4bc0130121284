package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/internal/configdiff"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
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
	release = func() { c.uploadBytes.Add(-size) }
	total := c.uploadBytes.Add(size)
	if total > size && size > small && total > memlimit.Limit()/uploadShare {
		release()
		return nil, &Error{Invalid, fmt.Sprintf("other changes with %d bytes of files are under way, and there is no memory for %d more: try again when they are done", total-size, size)}
	}
	return release, nil
}

// compareConfigs returns the changes, unless they and their reply do not fit into memory. They may take all that is free,
// because they do not stay, and because removing large rules is how an operator frees memory.
func compareConfigs(before, after configdiff.Config) ([]configdiff.Change, error) {
	budget := memlimit.Budget{Room: memlimit.Free}
	defer budget.Close()
	changes, err := configdiff.Compare(before, after, &budget)
	if err != nil {
		return nil, fmt.Errorf("there are too many differences to list: %w", err)
	}
	return changes, nil
}

// unpackIfMemoryAllows returns the files of a stored document, if so many copies of their text fit into memory.
func unpackIfMemoryAllows(k revision.Kind, packed string, copies int64) ([]revision.File, error) {
	size := revision.UnpackedSize(packed)
	if err := memlimit.Check(memlimit.Free, copies*size); err != nil {
		return nil, fmt.Errorf("the stored %s have %d bytes, and were not loaded: %w", k, size, err)
	}
	return revision.Unpack(packed)
}

// freeMemoryTimeout is how long the leader waits for a node to tell its free memory, which takes a garbage collection.
const freeMemoryTimeout = 3 * time.Second

// checkPeerMemory returns an error if another node lacks the memory to load rules that take need bytes. Once they are stored,
// it would have to. A node that is down, or of a release that cannot tell, holds up no change.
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
				available *= memlimit.ServingShare // all that is free, as in parseStoredDocument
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
