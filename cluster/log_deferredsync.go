package cluster

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// deferredLog lets a leader write and fsync an entry in parallel with replicating it, so that a commit takes the
// time of one fsync instead of two (section 10.2.1 of Ongaro's thesis on Raft). Until the entry is durable, it is
// served from memory.
//
// hashicorp/raft counts the leader's copy towards the quorum as soon as StoreLogs returns, so Raft's commit index
// may be too high by one append. A crash loses both the entry and that commit index. This is safe as long as
// nothing that survives a crash depends on them, so until the entry is durable:
//
//  1. It is not applied, and so is neither acknowledged to a client nor included in a snapshot: see awaitDurable.
//  2. Followers are not told that it is committed: see capCommitIndex.
//  3. Other changes to the log wait, because they could leave a gap.
//  4. A deposed leader acknowledges nothing to the new leader: see SetUint64.
type deferredLog struct {
	*watchedLog
	divergence *divergenceGuard
	enabled    bool
	leads      func() bool // reports whether Raft is running and this node is the leader
	bugs       bugSwitch

	writes  chan *deferredWrite           // input of runFlushLoop; capacity 1
	pending atomic.Pointer[deferredWrite] // the write in progress, or nil if the whole log is durable; stays set if the write fails
}

// newDeferredLog enables deferred writes only if the log store is a WAL and the node has a Raft port. Without peers
// there is no replication to overlap with the fsync.
func (g *Group) newDeferredLog() *deferredLog {
	return &deferredLog{
		watchedLog: g.disk,
		divergence: &g.divergence,
		enabled:    g.calls != nil && g.logStoreName() == "wal",
		leads:      func() bool { return g.isReady() && g.isElected() },
		bugs:       g.bugs,
		writes:     make(chan *deferredWrite, 1),
	}
}

// logStoreName returns the kind of log store, such as "wal", or "" if the store does not report one.
func (g *Group) logStoreName() string {
	if named, ok := g.cfg.Log.(interface{ Store() string }); ok {
		return named.Store()
	}
	return ""
}

type deferredWrite struct {
	entries []*raft.Log   // the entries to write, with consecutive indexes
	done    chan struct{} // closed when the entries are durable, or the node has failed
}

func (w *deferredWrite) firstIndex() uint64 { return w.entries[0].Index }

// runFlushLoop is the goroutine that performs the deferred writes, under the disk watchdog. It exits once halted is
// closed and no write is left.
func (d *deferredLog) runFlushLoop(halted <-chan struct{}) {
	for {
		select {
		case w := <-d.writes:
			if d.watchedLog.StoreLogs(w.entries) == nil { // on an error, watchedLog has already fail-stopped the node
				d.pending.CompareAndSwap(w, nil)
			}
			close(w.done)
		case <-halted:
			if len(d.writes) == 0 {
				return
			}
		}
	}
}

func (d *deferredLog) StoreLog(e *raft.Log) error { return d.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries, in the background if possible. Only Raft's main loop calls it, so the node's Raft role
// cannot change during the call.
func (d *deferredLog) StoreLogs(entries []*raft.Log) error {
	if !d.bugs.Has(seeded.NoAppendWait) {
		d.awaitPendingWrite()
	}
	if !d.mayDefer(entries) {
		return d.watchedLog.StoreLogs(entries)
	}
	w := &deferredWrite{entries: entries, done: make(chan struct{})}
	d.pending.Store(w)
	d.writes <- w
	return nil
}

// mayDefer reports whether entries may be written in the background, which is allowed only for a leader's commands.
// Raft acts directly on other entries, such as membership changes.
func (d *deferredLog) mayDefer(entries []*raft.Log) bool {
	return d.enabled && len(entries) > 0 && d.leads() && d.failure() == nil &&
		!slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
}

func (d *deferredLog) GetLog(index uint64, e *raft.Log) error {
	if w := d.pending.Load(); w != nil && index >= w.firstIndex() && index-w.firstIndex() < uint64(len(w.entries)) && d.failure() == nil {
		*e = *w.entries[index-w.firstIndex()]
		return nil
	}
	return d.watchedLog.GetLog(index, e)
}

func (d *deferredLog) DeleteRange(lo, hi uint64) error {
	d.awaitPendingWrite()
	return d.divergence.deleteRange(lo, hi)
}

// SetUint64 waits for the pending write before storing a term. Raft stores a new leader's term before responding to
// that leader, and then acknowledges entries that it already holds without rewriting them. Those entries must be
// durable by then.
func (d *deferredLog) SetUint64(key []byte, val uint64) error {
	if !d.bugs.Has(seeded.NoTermWait) {
		d.awaitPendingWrite()
	}
	return d.watchedLog.SetUint64(key, val)
}

// awaitPendingWrite waits until all entries appended so far are durable, or the node has failed.
func (d *deferredLog) awaitPendingWrite() {
	if w := d.pending.Load(); w != nil {
		<-w.done
	}
}

// awaitDurable waits until the entry at index is durable, or the node has failed.
func (d *deferredLog) awaitDurable(index uint64) {
	if w := d.pending.Load(); w != nil && index >= w.firstIndex() && !d.bugs.Has(seeded.NoApplyWait) {
		<-w.done
	}
}

// capCommitIndex lowers the commit index in an outgoing request to the last entry that is durable on this node.
func (d *deferredLog) capCommitIndex(req *raft.AppendEntriesRequest) {
	if w := d.pending.Load(); w != nil && !d.bugs.Has(seeded.NoCommitWait) {
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, w.firstIndex()-1)
	}
}
