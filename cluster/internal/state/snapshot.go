package state

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
)

// Freeze opens a point-in-time view of the keyspace, and returns the index of the last log entry that the view
// includes.
func (s *State) Freeze() (frozen *engine.Frozen, index uint64, err error) {
	s.Lock()
	defer s.Unlock()
	frozen, err = s.o.Keyspace.Freeze()
	return frozen, s.Index(), err
}

// Snapshot freezes the state. Raft calls it between two entries, so the snapshot matches the index that Raft
// stores with it.
func (s *State) Snapshot() (raft.FSMSnapshot, error) {
	s.Lock()
	defer s.Unlock()
	if s.Ahead() {
		return nil, raft.ErrNothingNewToSnapshot
	}
	frozen, err := s.o.Keyspace.Freeze()
	if err != nil {
		return nil, fmt.Errorf("freeze the state: %w", err)
	}
	return &snapshot{s.snapshotHeader(), frozen}, nil
}

// snapshotHeader returns the stream header for the current state. The caller holds the lock.
func (s *State) snapshotHeader() streamHeader {
	h := streamHeader{
		Latest: s.o.Keyspace.Latest(), Index: s.Index(), Fence: s.fence, Servers: Servers(s.config),
		Meta:     meta{s.meta.Settings, maps.Clone(s.meta.Members)},
		Encoding: min(max(s.Level(), 1), engine.FormatLevel),
		Scripts:  s.scripts.list(), ScriptFlushes: s.scriptFlushes,
	}
	if s.o.Rename != "" {
		h.Meta.Settings.ClusterID, h.Servers = s.o.Rename, s.o.Survivors
		h.Meta.Settings.Loss = h.Meta.Settings.Loss.Join(s.recoveryLoss())
	}
	h.Shard = s.Shard()
	// A quorum recovery that is repeated after a crash must be counted only once, or this node would diverge from
	// the other survivors.
	recovers := s.o.Rename != "" && s.o.Rename != s.meta.Settings.ClusterID
	if h.Shard != nil && recovers {
		h.Shard = h.Shard.afterQuorumRecovery()
	}
	return h
}

// recoveryLoss returns the usage that a quorum recovery may lose. The result depends only on the Raft log, so
// survivors with equal logs agree.
func (s *State) recoveryLoss() gap.Loss {
	loss := gap.Loss{Cause: gap.Recovery, From: s.o.Keyspace.Latest()}
	tx := s.o.Keyspace.Begin(0)
	defer tx.End()
	engine.GapsOf(tx).NoteReceipts(&loss)
	return loss
}

// snapshot is a snapshot that is being taken.
type snapshot struct {
	header streamHeader
	frozen *engine.Frozen
}

func (s *snapshot) write(w io.Writer) error {
	return writeStream(w, s.header, func(write func([]byte) error) (int, error) {
		var buf []byte
		for more := true; more; {
			buf, more = s.frozen.Append(buf[:0], streamChunk)
			if err := write(buf); err != nil {
				return 0, err
			}
			if cap(buf) > 4*streamChunk {
				buf = nil // release a buffer that a large sliding log has grown
			}
		}
		return s.frozen.Keys(), nil
	})
}

// Persist writes the snapshot.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	err := s.write(sink)
	if err == nil {
		err = sink.Close()
	} else {
		err = errors.Join(err, sink.Cancel())
	}
	if err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	return nil
}

// Release ends the view of the keyspace.
func (s *snapshot) Release() { s.frozen.Close() }

// Restore replaces the state with a snapshot. After an error the state is incomplete, so the node must stop.
func (s *State) Restore(r io.ReadCloser) error {
	s.Lock()
	err := s.restore(r)
	s.Unlock()
	if err != nil {
		err = fmt.Errorf("restore a snapshot: %w", err)
		s.o.Fatal(err)
		return err
	}
	s.o.Changed()
	return nil
}

func (s *State) restore(r io.Reader) error {
	s.Applied.Lock()
	defer s.Applied.Unlock()
	from, err := openStream(r)
	if err != nil {
		return err
	}
	h := from.header
	if err := s.checkFormatLevel(h.Meta.Settings.Level); err != nil {
		return err
	}
	s.ahead.Store(0)
	s.fenced = Fence{}
	var helpers sync.WaitGroup
	defer helpers.Wait()
	if err := s.o.Keyspace.Replace(h.Latest, helpers.Go, from.forEachChunk); err != nil {
		return err
	}
	s.fence, s.meta, s.config = h.Fence, h.Meta, h.configuration()
	if s.meta.Members == nil {
		s.meta.Members = map[string]Member{}
	}
	s.restoreScripts(&h)
	s.recent = recentChanges{}
	s.setShard(h.Shard)
	s.level.Store(int64(h.Meta.Settings.Level))
	s.index.Store(h.Index)
	s.recordApplyTime()
	return nil
}
