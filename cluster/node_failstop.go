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
// import. So these errors fail the node and are then hidden from Raft. That is safe because, from the moment
// fatal returns, the node writes nothing to its log, grants no vote, sends no entry, applies none, begins no
// snapshot and decides nothing. To the others it has crashed.

// failStop records that a node has failed. All copies share one state.
type failStop struct {
	healthy context.Context // ends when the node fails
	fatal   func(error)     // fails the node and never blocks; the first error counts
}

// failure is why the node has failed, or nil.
func (f *failStop) failure() error {
	if f.healthy.Err() == nil { // takes no lock
		return nil
	}
	return context.Cause(f.healthy)
}

// stopAfterFailure stops a failed node and reports it. It has a goroutine of its own, because Fatal may block.
func (g *Group) stopAfterFailure() {
	g.beginShutdown(g.healthy)
	if g.cfg.Fatal != nil {
		g.cfg.Fatal(g.failure())
		return
	}
	g.log.Error(reasonFailed.String(), "error", g.failure())
}

// guardedState is the state as Raft sees it.
type guardedState struct {
	*state.State
	g *Group
}

func (s guardedState) Apply(e *raft.Log) any {
	s.g.deferred.awaitDurable(e.Index)
	if s.g.failure() != nil {
		return nil // await reports the failure
	}
	return s.State.Apply(e)
}

func (s guardedState) Restore(r io.ReadCloser) error {
	err := s.State.Restore(r) // an error has failed the node
	if err == nil {
		err = discardReplacedEntries(s.g.deferred, s.g.snapshot.newestMeta())
	}
	if s.g.importing.Load() {
		return nil
	}
	return err
}

// guardedSnapshots is the snapshot store as Raft sees it.
type guardedSnapshots struct {
	raft.SnapshotStore
	g *Group
}

func (s guardedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if err := s.g.failure(); err != nil {
		return nil, err // the state may lack entries
	}
	return s.SnapshotStore.Create(v, index, term, c, cIndex, t)
}

func (s guardedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil && s.g.importing.Load() {
		s.g.fatal(fmt.Errorf("read the imported state: %w", err))
		return &raft.SnapshotMeta{ID: id}, io.NopCloser(strings.NewReader("")), nil
	}
	return meta, r, err
}
