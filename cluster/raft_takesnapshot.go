package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/grid"
)

// After a snapshot, a tail of the log is kept so that returning followers can catch up. minTrailingLogs and
// trailingBytes determine its length.
const (
	minTrailingLogs       = maxAppendEntries + 1 // enough to resend a partly failed AppendEntries: all its entries and the preceding one
	trailingBytes         = 16 << 20
	snapshotCheckInterval = 250 * time.Millisecond // how often the length of the log is checked
)

// snapshotState holds the snapshot lock, the newest snapshot's metadata, and snapshot stats.
type snapshotState struct {
	// writing is a lock that serializes taking and installing snapshots, because Raft treats the last one to finish
	// as the newest.
	writing chan struct{}

	newest  atomic.Pointer[raft.SnapshotMeta] // metadata of the newest snapshot; nil if there is none
	wanted  atomic.Bool                       // a follower needs a newer snapshot, however short the log is
	kept    atomic.Int64                      // size of the log right after this node's last snapshot, in bytes
	at      atomic.Int64                      // when the newest snapshot was taken or loaded, Unix ns
	taken   atomic.Uint64                     // snapshots taken since startup
	failing atomic.Uint64                     // consecutive failed snapshots
}

// newestMeta describes the newest snapshot without reading the disk. The result is zero if there is none.
func (s *snapshotState) newestMeta() raft.SnapshotMeta {
	if meta := s.newest.Load(); meta != nil {
		return *meta
	}
	return raft.SnapshotMeta{}
}

// takeSnapshots is the goroutine that takes a snapshot whenever the log reaches snapshotThreshold. The threshold is
// at least half the size of the last snapshot, which bounds write amplification to a small factor.
func (g *Group) takeSnapshots() {
	var pause time.Time // end of the backoff after a failure
	for {
		select {
		case <-g.ctx.Done():
			return
		case now := <-time.After(grid.Until(time.Now(), snapshotCheckInterval)):
			due := g.snapshot.wanted.Swap(false) || g.cfg.Log.Bytes() >= g.snapshotThreshold()
			if !due || now.Before(pause) {
				continue
			}
			if err := g.Snapshot(); err != nil && g.ctx.Err() == nil {
				n := g.snapshot.failing.Add(1)
				pause = now.Add(min(time.Duration(n)*time.Second, time.Minute))
				g.log.Error("a snapshot failed; retrying", "error", err, "failures", n)
			}
		}
	}
}

// snapshotThreshold returns the log size, in bytes, that triggers the next snapshot. The threshold is raised by the
// size of the log tail that the last snapshot kept. Otherwise a tail of large entries could trigger another
// snapshot by itself.
func (g *Group) snapshotThreshold() int64 {
	return max(g.cfg.SnapshotBytes, g.snapshot.newestMeta().Size/2) + max(min(trailingBytes, g.cfg.SnapshotBytes/4), g.snapshot.kept.Load())
}

// Snapshot takes a snapshot now and truncates the log.
func (g *Group) Snapshot() error {
	if !g.isReady() {
		return errNotReady
	}
	select {
	case g.snapshot.writing <- struct{}{}:
		defer func() { <-g.snapshot.writing }()
	case <-g.halted:
		return fmt.Errorf("take a snapshot: %w", raft.ErrRaftShutdown)
	}
	g.freeze.Lock()
	defer g.freeze.Unlock()
	// Raft's TrailingLogs is an entry count, so convert the byte budget by the average entry size.
	last, _ := g.cfg.Log.LastIndex()
	first, _ := g.cfg.Log.FirstIndex()
	if n := last - first + 1; last >= first && n > 0 {
		each := max(g.cfg.Log.Bytes()/int64(n), 1)
		trailing := uint64(max(min(trailingBytes, g.cfg.SnapshotBytes/4)/each, minTrailingLogs))
		g.reloadRaftConfig(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing })
	}
	begun := time.Now()
	err := g.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	g.snapshot.failing.Store(0)
	g.snapshot.taken.Add(1)
	g.snapshot.kept.Store(g.cfg.Log.Bytes())
	g.cacheNewestSnapshotMeta()
	newest := g.snapshot.newestMeta()
	g.log.Info("a snapshot was taken", "index", newest.Index, "bytes", newest.Size, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}

// cacheNewestSnapshotMeta records the newest snapshot, which this node has taken or the leader has sent.
func (g *Group) cacheNewestSnapshotMeta() {
	list, err := g.cfg.Snapshots.List()
	if err != nil || len(list) == 0 {
		return
	}
	if before := g.snapshot.newest.Swap(list[0]); before == nil || before.Index != list[0].Index {
		g.snapshot.at.Store(time.Now().UnixNano())
	}
}
