package cluster

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// deferredLog lets a leader write and sync an entry while it replicates it, so that a commit takes one sync and not two
// in a row (section 10.2.1 of Ongaro's thesis on Raft). Until then the entry is served from memory.
//
// hashicorp/raft counts the leader's copy as soon as StoreLogs returns, so its commit index may be ahead of the truth by
// that one append. A crash forgets both. It is enough, then, that nothing which outlives a crash relies on either:
//
//  1. The entry is not applied, and so gets no reply and enters no snapshot: see awaitDurable.
//  2. Followers are not told that it is committed: see capCommitIndex.
//  3. No other change of the log overtakes it, which could leave a gap.
//  4. A deposed leader acknowledges nothing to its successor: see SetUint64.
type deferredLog struct {
	*watchedLog
	divergence *divergenceGuard
	enabled    bool
	leads      func() bool // Raft runs, and this node is its leader
	bugs       bugSwitch

	writes  chan *deferredWrite           // to flush; capacity 1
	pending atomic.Pointer[deferredWrite] // nil: the whole log is durable; a write that has failed stays
}

// newDeferredLog defers only writes to a WAL, and none on a node without peers, which has nothing to do meanwhile.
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

// logStoreName returns the name of the log's store, or "" if it has none.
func (g *Group) logStoreName() string {
	if named, ok := g.cfg.Log.(interface{ Store() string }); ok {
		return named.Store()
	}
	return ""
}

type deferredWrite struct {
	entries []*raft.Log   // consecutive
	done    chan struct{} // closed when they are durable, or the node has failed
}

func (w *deferredWrite) firstIndex() uint64 { return w.entries[0].Index }

// runFlushLoop is the goroutine that does the deferred writes, under the disk's watchdog. It ends after the last write,
// once halted says that Raft has stopped.
func (d *deferredLog) runFlushLoop(halted <-chan struct{}) {
	for {
		select {
		case w := <-d.writes:
			if d.watchedLog.StoreLogs(w.entries) == nil { // an error has failed the node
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

// StoreLogs is called only by Raft's main loop, which also changes its state.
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

// mayDefer is true only of a leader's commands. Raft acts on other entries by itself, such as a change of the members.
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

// SetUint64 stores the term. Another leader has a later one, which Raft stores before it responds to that leader. It
// would then acknowledge entries that it already holds without storing them again.
func (d *deferredLog) SetUint64(key []byte, val uint64) error {
	if !d.bugs.Has(seeded.NoTermWait) {
		d.awaitPendingWrite()
	}
	return d.watchedLog.SetUint64(key, val)
}

// awaitPendingWrite waits until what is in the log now is durable, or the node has failed.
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

// capCommitIndex lowers the commit index of a request for a follower to what is durable here.
func (d *deferredLog) capCommitIndex(req *raft.AppendEntriesRequest) {
	if w := d.pending.Load(); w != nil && !d.bugs.Has(seeded.NoCommitWait) {
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, w.firstIndex()-1)
	}
}
