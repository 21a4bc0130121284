package shard

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// The RPCs used for backups. Their names are part of the node protocol.
const (
	opHold   = "hold"
	opExport = "export"
	opFetch  = "fetch" // served by followers too
)

const (
	// fetchBytes is the maximum size of one fetched part of a snapshot. Rate limit requests share the connection,
	// and queue behind each part.
	fetchBytes = 256 << 10
	// ExportIdle is how long an exported snapshot stays open without a call from the node that takes the backup. An
	// open snapshot keeps its disk space.
	ExportIdle = time.Minute
	// pauseLease is how long slot moves stay paused without a renewal, in election timeouts.
	pauseLease = 2
)

// servePauseMoves pauses the moves from this shard, and lists the shards.
func (co *Coordinator) servePauseMoves(ctx context.Context, _ none) ([]state.ShardMember, error) {
	return co.state.Shard().Catalog.Members, co.PauseMoves(ctx, pauseLease*co.cfg.ElectionTimeout)
}

// snapshotExport is a snapshot that this node holds open for a backup.
type snapshotExport struct {
	taken chan struct{} // closed when size or err is set
	size  int64
	err   error

	used chan struct{}
	end  context.CancelFunc

	mu     sync.Mutex
	stream io.ReadCloser // the snapshot's data; nil unless it is open
	offset int64
}

type exportStatus struct {
	Node  state.Server `json:"node"`
	Bytes int64        `json:"bytes"` // size of the snapshot; 0 while it is still being taken
}

// serveExportSnapshot starts the export identified by token, unless it is already running, and waits up to a
// quarter of the RPC timeout for the snapshot.
func (co *Coordinator) serveExportSnapshot(ctx context.Context, token string) (exportStatus, error) {
	status := exportStatus{Node: co.cfg.Self}
	e, err := co.beginExport(token)
	if err != nil {
		return status, err
	}
	signal(e.used)
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout/4)
	defer cancel()
	select {
	case <-e.taken:
		status.Bytes = e.size
		return status, e.err
	case <-ctx.Done():
		return status, nil
	}
}

// beginExport returns the export identified by token, starting it if necessary. It is idempotent, so a retry takes
// no second snapshot.
func (co *Coordinator) beginExport(token string) (*snapshotExport, error) {
	if co.host.Closing() {
		return nil, rpc.ErrNoLeader
	}
	ctx, end := context.WithCancel(co.ctx)
	e := &snapshotExport{taken: make(chan struct{}), used: make(chan struct{}, 1), end: end}
	if running, ok := co.exports.LoadOrStore(token, e); ok {
		end()
		return running.(*snapshotExport), nil
	}
	forget := func() {
		co.exports.Delete(token)
		end()
	}
	if !co.spawn(func() { defer forget(); co.runExport(ctx, e) }) {
		forget()
		return nil, rpc.ErrNoLeader
	}
	return e, nil
}

// runExport is the goroutine that takes a snapshot, and closes it when it is no longer wanted.
func (co *Coordinator) runExport(ctx context.Context, e *snapshotExport) {
	var stream io.ReadCloser
	e.err = co.awaitMovesFinished(ctx)
	if e.err == nil {
		stream, e.size, e.err = co.host.OpenSnapshot()
	}
	e.setStream(stream)
	defer e.setStream(nil)
	close(e.taken)
	for {
		select {
		case <-e.used:
		case <-time.After(ExportIdle):
			return
		case <-ctx.Done():
			return
		}
	}
}

func (e *snapshotExport) setStream(stream io.ReadCloser) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stream != nil {
		_ = e.stream.Close() // read-only, so a close error loses nothing
	}
	e.stream = stream
}

// awaitMovesFinished waits until no slot of this shard is being moved. Pausing moves is not enough, because a
// former leader may have left sealed slots.
func (co *Coordinator) awaitMovesFinished(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	for {
		n := slices.IndexFunc(co.state.Shard().Slots[:], func(s state.Slot) bool { return !s.Settled() })
		if n < 0 {
			return nil
		}
		if !sleep(ctx, retryDelay) {
			return rpc.Errorf("timed out waiting for the move of slot %d: see stint shards list for the cause", n)
		}
	}
}

// fetchRequest asks for a part of an exported snapshot. With Bytes 0, it only keeps the snapshot open, or releases
// the snapshot if End is set.
type fetchRequest struct {
	Token  string `json:"token"`
	Offset int64  `json:"offset,omitempty"`
	Bytes  int    `json:"bytes,omitempty"`
	End    bool   `json:"end,omitempty"`
}

// serveFetchSnapshot returns the next part of a snapshot.
func (co *Coordinator) serveFetchSnapshot(_ context.Context, q fetchRequest) ([]byte, error) {
	gone := rpc.Errorf("node %s no longer has the snapshot, possibly after a restart: take the backup again", co.cfg.Self.Name())
	found, ok := co.exports.Load(q.Token)
	if !ok {
		return nil, gone
	}
	e := found.(*snapshotExport)
	signal(e.used)
	if q.End {
		e.end()
	}
	if q.Bytes <= 0 {
		return []byte{}, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stream == nil || q.Offset != e.offset {
		return nil, gone
	}
	part := make([]byte, min(q.Bytes, fetchBytes))
	n, err := io.ReadFull(e.stream, part)
	e.offset += int64(n)
	return part, err
}
