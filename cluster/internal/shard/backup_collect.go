package shard

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// The node that takes a backup pauses all slot moves, asks each shard's leader for a snapshot, and then fetches the
// snapshots in parts as the backup is read. The pause is only a lease, and is lost when a leader changes.
// Consistency therefore rests on a check that the snapshots have exactly one owner for each slot. See
// backup_export.go for the leaders' side.

// backupAttempts is the maximum number of attempts to get a consistent set of shard snapshots.
const backupAttempts = 3

// Backup returns a stream with a snapshot of each shard. The caller must close it.
func (co *Coordinator) Backup() (io.ReadCloser, error) {
	for attempt := 1; ; attempt++ {
		b := &backup{co: co}
		b.ctx, b.cancel = context.WithCancel(co.ctx)
		err := b.takeSnapshots()
		if err == nil {
			return b, nil
		}
		_ = b.Close() // always nil
		if !errors.Is(err, state.ErrOwners) || attempt == backupAttempts {
			return nil, rpc.Errorf("a backup needs all shards: %v", err)
		}
	}
}

// backup is a backup that is being taken or read.
type backup struct {
	io.Reader
	co      *Coordinator
	sources []*backupSource // sorted by ID
	taken   atomic.Bool     // all snapshots exist, so slots may move again

	ctx        context.Context // cancelled by Close
	cancel     context.CancelFunc
	keepAlives sync.WaitGroup
}

func (b *backup) takeSnapshots() (err error) {
	var members []state.ShardMember
	if err := b.callLeader(store.FirstShard, opHold, none{}, &members); err != nil {
		return err
	}
	if len(members) == 0 || members[0].ID != store.FirstShard {
		return rpc.Errorf("shard 1 is missing from its own catalog")
	}
	for _, m := range members {
		s := &backupSource{b: b, shard: m.ID, token: rand.Text()}
		b.sources = append(b.sources, s)
		b.keepAlives.Go(s.keepAlive)
	}
	if err := forEachShard(members, func(_, id int) error { return b.callLeader(id, opHold, none{}, nil) }); err != nil {
		return err
	}
	// Snapshot the first shard last, so that its catalog is at least as new as every copy. An override is valid
	// only with the matching policy generation, which an older catalog may lack.
	if err := forEachShard(members[1:], func(i, _ int) error { return b.sources[1+i].takeSnapshot() }); err != nil {
		return err
	}
	if err := forEachShard(members[:1], func(int, int) error { return b.sources[0].takeSnapshot() }); err != nil {
		return err
	}
	b.taken.Store(true)
	var snapshots []state.ShardSnapshot
	for _, s := range b.sources {
		snapshots = append(snapshots, state.ShardSnapshot{ID: s.shard, Bytes: s.export.Load().Bytes, Reader: s})
	}
	b.Reader, err = state.JoinShards(snapshots)
	return err
}

func (b *backup) callLeader(shard int, op string, req, resp any) error {
	ctx, cancel := context.WithTimeout(b.ctx, rpc.Timeout)
	defer cancel()
	return b.co.callLeader(ctx, shard, op, req, resp)
}

// Close releases the shards' snapshots. A node that misses the call releases its snapshot after ExportIdle.
func (b *backup) Close() error {
	b.cancel()
	b.keepAlives.Wait()
	return nil
}

// backupSource reads the snapshot of one shard.
type backupSource struct {
	b      *backup
	shard  int
	token  string
	export atomic.Pointer[exportStatus] // nil until a node has started the export

	offset int64  // snapshot offset of the next fetch
	rest   []byte // fetched, and not yet read
}

// takeSnapshot waits until the shard's leader has taken a snapshot, however long that takes.
func (s *backupSource) takeSnapshot() error {
	for {
		status := new(exportStatus)
		if err := s.b.callLeader(s.shard, opExport, s.token, status); err != nil {
			return err
		}
		s.export.Store(status)
		if status.Bytes > 0 {
			return nil
		}
	}
}

// keepAlive periodically renews the shard's pause of slot moves until all snapshots are taken. It also keeps the
// shard's snapshot open, and releases it when the backup is closed.
func (s *backupSource) keepAlive() {
	b, co := s.b, s.b.co
	for sleep(b.ctx, co.cfg.ElectionTimeout/2) {
		// Ignore errors. The slot ownership check detects slots that moved after a lapsed pause, and Read detects a
		// lost snapshot.
		if !b.taken.Load() {
			_ = b.callLeader(s.shard, opHold, none{}, nil)
		}
		_, _ = s.fetchPart(b.ctx, fetchRequest{})
	}
	ctx, cancel := context.WithTimeout(co.ctx, co.cfg.ElectionTimeout)
	defer cancel()
	_, _ = s.fetchPart(ctx, fetchRequest{End: true})
}

// fetchPart sends q to the node that holds the snapshot, which may no longer be the leader.
func (s *backupSource) fetchPart(ctx context.Context, q fetchRequest) (part []byte, err error) {
	status, co := s.export.Load(), s.b.co
	if status == nil {
		return nil, nil
	}
	node := status.Node
	if node.ID == co.cfg.Self.ID {
		node = state.Server{}
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	q.Token = s.token
	err = co.callNode(ctx, node, request{Op: opFetch}, q, &part)
	return part, err
}

// Read returns io.EOF only after the last byte. No other error wraps io.EOF, so a truncated snapshot cannot be
// mistaken for a complete one.
func (s *backupSource) Read(p []byte) (n int, err error) {
	if len(s.rest) == 0 {
		want := int(min(s.export.Load().Bytes-s.offset, fetchBytes))
		if want == 0 {
			return 0, io.EOF
		}
		part, err := s.fetchPart(s.b.ctx, fetchRequest{Offset: s.offset, Bytes: want})
		if err != nil {
			return 0, rpc.Errorf("the snapshot of shard %d cannot be fetched: %v", s.shard, err)
		}
		if len(part) != want {
			return 0, rpc.Errorf("short read of the snapshot of shard %d: got %d of %d bytes", s.shard, len(part), want)
		}
		s.rest, s.offset = part, s.offset+int64(want)
	}
	n = copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}
