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

// Backup takes a snapshot and returns it as a stream. CheckBackup can verify the stream, and a new cluster can be
// restored from it. The backup contains every write that any node acknowledged before the call. The caller must
// close the reader.
//
// In a sharded cluster, the backup holds one snapshot per shard, taken at different times, and must be converted
// with WriteRestored. If a shard fails during the stream, the reader returns an error.
//
// A node that was dropped by a quorum recovery returns its local state, even without a leader. In a sharded
// cluster, that covers only the node's own shard.
func (g *Group) Backup() (io.ReadCloser, error) {
	if !g.isReady() {
		return nil, errNotReady
	}
	// A node that a quorum recovery dropped backs up its local log. The exception is an unsharded cluster whose
	// dropped nodes still have a leader. There a normal snapshot is better: it includes the entries of all dropped
	// nodes, and needs no second copy of the state in memory.
	if g.dropped.reason.Load() != nil && (g.leader() == leaderRoute{} || g.state.Shard() != nil) {
		return backUpDroppedNode(g)
	}
	if g.state.Shard() == nil {
		r, _, err := g.openSnapshot()
		if err != nil || g.state.Shard() == nil {
			return r, err
		}
		_ = r.Close() // while catching up, this node learned that it belongs to a shard
	}
	return g.shards.Backup()
}

// openSnapshot takes a snapshot that includes every write acknowledged by this Raft group, and returns a reader and
// the size in bytes.
func (g *Group) openSnapshot() (io.ReadCloser, int64, error) {
	if err := g.waitUntilCaughtUp(); err != nil {
		return nil, 0, err
	}
	if err := g.Snapshot(); err != nil {
		return nil, 0, err
	}
	list, err := g.cfg.Snapshots.List()
	if err != nil {
		return nil, 0, fmt.Errorf("list snapshots: %w", err)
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

// appliedIndexAfterBarrier commits a barrier on the leader and returns the state machine's applied index, which
// then covers every acknowledged write. Raft's AppliedIndex would not do: it also counts entries that are only
// queued for the state machine.
func (g *Group) appliedIndexAfterBarrier() (uint64, error) {
	if g.term.Load() == 0 {
		return 0, errNoLeader
	}
	// Commit an empty entry to advance the state's latest timestamp, which may be days old in an idle cluster.
	// After a restore, all usage from that timestamp onward is reported as missing.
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

// waitUntilCaughtUp waits until this node has applied every write that was acknowledged before the call. A follower
// asks the leader for a read index and waits to reach it.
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
		return &adminError{Text: "could not get a read index from the leader", NoLead: true}
	}
	ticker := time.NewTicker(retryPause)
	defer ticker.Stop()
	for want := binary.BigEndian.Uint64(b); g.state.Index() < want || g.state.Ahead(); {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return &adminError{Text: "timed out waiting for this node to catch up with the leader: try another node"}
		}
	}
	return nil
}

// BackupMagic is the magic string at the start of a backup.
const BackupMagic = state.StreamMagic

// BackupInfo says what a backup contains.
type BackupInfo = state.BackupInfo

// CheckBackup reads a whole backup and verifies its integrity. For a sharded backup, it also checks that each hash
// slot has exactly one owner.
func CheckBackup(r io.Reader) (BackupInfo, error) { return state.CheckBackup(r) }

// WriteConverted writes an ImportFile, the initial state of a new cluster. The changes callback must call write once
// per chunk of state, in package engine's encoding. If a key appears several times, the last change wins. latest is
// the time of the newest decision in the chunks, in Unix nanoseconds. loss says which usage history is missing.
func WriteConverted(w io.Writer, latest int64, loss gap.Loss, changes func(write func([]byte) error) error) error {
	return state.WriteConverted(w, latest, loss, changes)
}

// WriteRestored converts a sharded backup into an ImportFile for the shard with the given ID. If shard is 0, it
// merges the keys of all shards into one unsharded state. Restored shards form a new shard set, and do not know
// each other's addresses until [Group.AddShard] connects them.
func WriteRestored(w io.Writer, backup io.ReadSeeker, shard int) error {
	return state.WriteRestored(w, backup, shard)
}

// WriteRewound converts a backup, sharded or not, into an ImportFile whose clock is not ahead of now (Unix
// nanoseconds). Keys keep their usage and their remaining lifetimes; see engine.ShiftChunk. shard has the same
// meaning as in WriteRestored.
func WriteRewound(w io.Writer, backup io.ReadSeeker, shard int, now int64) error {
	return state.WriteRewound(w, backup, shard, now)
}
