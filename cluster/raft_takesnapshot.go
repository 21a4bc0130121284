package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Limits of the log that is kept after a snapshot, for nodes that come back.
const (
	minTrailingLogs       = maxAppendEntries + 1 // a request that failed halfway is repeated from the entry before it
	trailingBytes         = 16 << 20
	snapshotCheckInterval = 200 * time.Millisecond // how often the length of the log is checked
)

// snapshotState is what is known of snapshots.
type snapshotState struct {
	// writing holds a value while a snapshot is taken or installed. Raft regards whichever ends last as the newest.
	writing chan struct{}

	newest  atomic.Pointer[raft.SnapshotMeta] // nil: there is none
	wanted  atomic.Bool                       // a follower needs a newer snapshot, however short the log is
	kept    atomic.Int64                      // bytes of the log that this node's last snapshot has left
	at      atomic.Int64                      // when it was taken, unix ns
	taken   atomic.Uint64                     // since the start
	failing atomic.Uint64                     // failures since the last that succeeded
}

// newestMeta describes the newest snapshot without reading the disk. The result is zero if there is none.
func (s *snapshotState) newestMeta() raft.SnapshotMeta {
	if meta := s.newest.Load(); meta != nil {
		return *meta
	}
	return raft.SnapshotMeta{}
}

// takeSnapshots is the goroutine that takes a snapshot when the log is half as long as the last snapshot. So
// snapshots write at most a few times as much as the log itself.
func (g *Group) takeSnapshots() {
	ticker := time.NewTicker(snapshotCheckInterval)
	defer ticker.Stop()
	var pause time.Time // after a failure: until then
	for {
		select {
		case <-g.ctx.Done():
			return
		case now := <-ticker.C:
			due := g.snapshot.wanted.Swap(false) || g.cfg.Log.Bytes() >= g.snapshotThreshold()
			if !due || now.Before(pause) {
				continue
			}
			if err := g.Snapshot(); err != nil && g.ctx.Err() == nil {
				n := g.snapshot.failing.Add(1)
				pause = now.Add(min(time.Duration(n)*time.Second, time.Minute))
				g.log.Error("a snapshot failed; it is tried again", "error", err, "failures", n)
			}
		}
	}
}

// snapshotThreshold is the length of the log at which the next snapshot is taken. With large entries, the log that a
// snapshot leaves can be long enough by itself.
func (g *Group) snapshotThreshold() int64 {
	return max(g.cfg.SnapshotBytes, g.snapshot.newestMeta().Size/2) + max(min(trailingBytes, g.cfg.SnapshotBytes/4), g.snapshot.kept.Load())
}

// Snapshot takes a snapshot now and shortens the log.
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
	// Raft wants the log that is kept in entries.
	last, _ := g.cfg.Log.LastIndex()
	first, _ := g.cfg.Log.FirstIndex()
	if n := last - first + 1; last >= first && n > 0 {
		each := max(g.cfg.Log.Bytes()/int64(n), 1)
		rc := g.raft.ReloadableConfig()
		rc.TrailingLogs = uint64(max(min(trailingBytes, g.cfg.SnapshotBytes/4)/each, minTrailingLogs))
		if err := g.raft.ReloadConfig(rc); err != nil {
			return fmt.Errorf("set how much of the log is kept: %w", err)
		}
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
