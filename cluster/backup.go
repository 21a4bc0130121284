package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/gap"
)

// Backup returns the current state as a stream, which CheckBackup can check and a new cluster can begin with.
// It contains everything that any node had answered before the call. It takes a snapshot; the reader must be
// closed.
//
// With shards it has a snapshot of each, from different instants, and needs WriteRestored. If one of them fails
// later, so does the reader.
//
// A node that a recovery has dropped returns what it has itself, also without a leader, and of shards only its own.
func (g *Group) Backup() (io.ReadCloser, error) {
	if !g.isReady() {
		return nil, errNotReady
	}
	// With a leader, the usual snapshot has the entries of all dropped nodes and needs no second state in memory.
	if g.dropped.reason.Load() != nil && (g.leader() == leaderRoute{} || g.state.Shard() != nil) {
		return backUpDroppedNode(g)
	}
	if g.state.Shard() == nil {
		r, _, err := g.openSnapshot()
		if err != nil || g.state.Shard() == nil {
			return r, err
		}
		_ = r.Close() // this node has only now learned that it is of a shard
	}
	return g.shards.Backup()
}

// openSnapshot takes a snapshot with everything that this cluster has answered, and returns it and its size.
func (g *Group) openSnapshot() (io.ReadCloser, int64, error) {
	if err := g.waitUntilCaughtUp(); err != nil {
		return nil, 0, err
	}
	if err := g.Snapshot(); err != nil {
		return nil, 0, err
	}
	list, err := g.cfg.Snapshots.List()
	if err != nil {
		return nil, 0, fmt.Errorf("look for the snapshot: %w", err)
	}
	if len(list) == 0 {
		return nil, 0, errors.New("there is nothing to back up yet")
	}
	meta, r, err := g.cfg.Snapshots.Open(list[0].ID)
	if err != nil {
		return nil, 0, fmt.Errorf("open the snapshot: %w", err)
	}
	return r, meta.Size, nil
}

// appliedIndexAfterBarrier returns, on the leader, the index of the last entry in the state, after everything that was
// answered. Raft's own AppliedIndex counts entries that it has only passed on.
func (g *Group) appliedIndexAfterBarrier() (uint64, error) {
	if g.term.Load() == 0 {
		return 0, errNoLeader
	}
	// The gap of a restore begins at the backup's latest time, which in an idle cluster may be days ago.
	if (shardHost{g}).LeaderNow() > g.cfg.Keyspace.Latest()+maxLogTimeLag {
		ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
		defer cancel()
		if err := g.propose(ctx, state.Effects, nil); err != nil {
			return 0, err
		}
	}
	if err := g.awaitFuture(g.raft.Barrier(adminTimeout)); err != nil {
		return 0, toAdminError(err)
	}
	return g.state.Index(), nil
}

// waitUntilCaughtUp waits until this node has applied everything that was answered before the call.
func (g *Group) waitUntilCaughtUp() error {
	if g.term.Load() != 0 {
		_, err := g.appliedIndexAfterBarrier()
		return err
	}
	ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
	defer cancel()
	r := g.leader()
	if r.peer == "" {
		return &adminError{Text: g.noLeaderReason(), NoLead: true}
	}
	b, err := g.calls.Call(ctx, r.addr, string(r.peer), rpc.KindIndex, nil)
	if err != nil || len(b) != 8 {
		return &adminError{Text: "the leader does not say how far the log goes", NoLead: true}
	}
	ticker := time.NewTicker(retryPause)
	defer ticker.Stop()
	for want := binary.BigEndian.Uint64(b); g.state.Index() < want || g.state.Ahead(); {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return &adminError{Text: "this node does not catch up with the leader: try another one"}
		}
	}
	return nil
}

// BackupMagic is what a backup begins with.
const BackupMagic = state.StreamMagic

// BackupInfo says what a backup contains.
type BackupInfo = state.BackupInfo

// SetInfo says what the backup of a set of shards contains.
type SetInfo = state.SetInfo

// CheckBackup reads a backup to its end and checks every byte. Of shards it checks that each slot has one owner.
func CheckBackup(r io.Reader) (BackupInfo, error) { return state.CheckBackup(r) }

// WriteImport writes a state that a new cluster can begin with. changes must call write with its chunks, as
// package engine encodes them. If a key changes several times, the last change counts. latest is the latest
// time of any decision in them, unix ns.
func WriteImport(w io.Writer, latest int64, changes func(write func([]byte) error) error) error {
	return state.WriteImport(w, latest, changes)
}

// WriteConverted is WriteImport for a state of which loss says all that it lacks. A cluster takes any other for a backup
// that was made at its latest time.
func WriteConverted(w io.Writer, latest int64, loss gap.Loss, changes func(write func([]byte) error) error) error {
	return state.WriteConverted(w, latest, loss, changes)
}

// WriteRestored turns the backup of a set of shards into an ImportFile: that of the shard with this ID, or with 0
// that of one cluster with the keys of all. Restored shards form a new set, and know no address of each other
// until [Group.AddShard] connects them.
func WriteRestored(w io.Writer, backup io.ReadSeeker, shard int) error {
	return state.WriteRestored(w, backup, shard)
}

// WriteRewound turns a backup, with or without shards, into an ImportFile whose time is not ahead of now, unix ns. The
// keys keep their usage and their remaining times: see engine.ShiftChunk. shard is that of WriteRestored.
func WriteRewound(w io.Writer, backup io.ReadSeeker, shard int, now int64) error {
	return state.WriteRewound(w, backup, shard, now)
}
