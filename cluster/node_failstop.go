package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// hashicorp/raft panics in its own goroutines if it cannot save a term, read a committed entry or restore an
// import. So these errors fail-stop the node and are hidden from Raft. That is safe because, once fatal returns,
// the node no longer writes to its log, votes, sends or applies entries, starts snapshots or serves requests. To
// its peers it appears to have crashed.

// failStop records that a node has failed. All copies share one state.
type failStop struct {
	healthy context.Context // canceled when the node fails
	fatal   func(error)     // fail-stops the node without blocking; only the first error is kept
}

// failure returns the error that fail-stopped the node, or nil.
func (f *failStop) failure() error {
	if f.healthy.Err() == nil { // fast path: Err takes no lock
		return nil
	}
	return context.Cause(f.healthy)
}

// stopAfterFailure shuts a failed node down and reports the cause. It runs on its own goroutine, because
// Config.Fatal may block.
func (g *Group) stopAfterFailure() {
	g.beginShutdown(g.healthy)
	if g.cfg.Fatal != nil {
		g.cfg.Fatal(g.failure())
		return
	}
	g.log.Error(reasonFailed.String(), "error", g.failure())
}

// guardedState is the raft.FSM. It applies an entry only once the entry is durable locally, and applies nothing
// after the node has failed.
type guardedState struct {
	*state.State
	g *Group
}

func (s guardedState) Apply(e *raft.Log) any {
	s.g.deferred.awaitDurable(e.Index)
	if s.g.failure() != nil {
		return nil // awaitRaftCall reports the failure to the proposer
	}
	return s.State.Apply(e)
}

func (s guardedState) Restore(r io.ReadCloser) error {
	err := s.State.Restore(r) // on an error, Restore has already fail-stopped the node
	if err == nil {
		err = discardReplacedEntries(s.g.deferred, s.g.snapshot.newestMeta())
	}
	if s.g.importing.Load() {
		return nil
	}
	return err
}

// guardedSnapshots wraps the snapshot store that Raft uses. It creates no snapshots after the node has failed, and
// turns an Open error during an import into a fail-stop.
type guardedSnapshots struct {
	raft.SnapshotStore
	g *Group
}

func (s guardedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if err := s.g.failure(); err != nil {
		return nil, err // a failed node may have skipped entries
	}
	defer s.g.disk.watchSnapshotWrite()()
	sink, err := s.SnapshotStore.Create(v, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	return watchedSink{sink, s.g.disk}, nil
}

func (s guardedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil && s.g.importing.Load() {
		s.g.fatal(fmt.Errorf("read the imported state: %w", err))
		return &raft.SnapshotMeta{ID: id}, io.NopCloser(strings.NewReader("")), nil
	}
	return meta, r, err
}
