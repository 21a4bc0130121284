package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// exitAfter is how long a write to the log may hang before the node fails.
const exitAfter = 20 * time.Second

// The keys under which Raft stores the current term and its last vote.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// watchedLog wraps the Raft log with a watchdog for disk stalls. A hung write does not by itself cause an election,
// because the leader keeps sending heartbeats although it cannot commit. So after hangAfter the transport is muted,
// which makes the other nodes elect a new leader, and after exitAfter the node fail-stops. A write error fail-stops
// the node immediately, because the contents of the disk are then unknown.
type watchedLog struct {
	LogStore
	failStop
	dir       string // the data directory, for error messages
	hangAfter time.Duration
	logger    *slog.Logger

	hungWrites atomic.Int32             // writes in progress that have taken longer than hangAfter
	slowest    atomic.Int64             // duration of the slowest write, in ns
	lastAppend atomic.Int64             // duration of the latest append, in ns
	idle       atomic.Pointer[watchdog] // a spare watchdog, reused so that an append allocates no timers
	term       atomic.Uint64            // the newest term, set before it is written to disk; Raft reports a term only after the write

	writes writeTimer

	voteTerm uint64 // term of the vote that Raft's main loop is storing; see Set
}

// watchdog times one write.
type watchdog struct {
	hangTimer, exitTimer *time.Timer
	muted                chan struct{}
}

// isHung reports whether a write in progress has exceeded hangAfter. The transport is muted while this is true.
func (w *watchedLog) isHung() bool { return w.hungWrites.Load() > 0 }

func (w *watchedLog) armWatchdog() *watchdog {
	if d := w.idle.Swap(nil); d != nil {
		d.hangTimer.Reset(w.hangAfter)
		d.exitTimer.Reset(exitAfter)
		return d
	}
	d := &watchdog{muted: make(chan struct{})}
	d.hangTimer = time.AfterFunc(w.hangAfter, func() {
		w.hungWrites.Add(1)
		w.logger.Error("the disk hangs: pausing Raft traffic, so that the other nodes elect a new leader", "dir", w.dir, "for", w.hangAfter)
		close(d.muted)
	})
	d.exitTimer = time.AfterFunc(exitAfter, func() {
		w.fatal(fmt.Errorf("a write to the log in %s has been blocked for %v: the disk hangs, so this node is shutting down", w.dir, exitAfter))
	})
	return d
}

func (w *watchedLog) writeWithWatchdog(what string, f func() error) error {
	if err := w.failure(); err != nil {
		return err
	}
	begun, d := w.writes.beginWrite(), w.armWatchdog()
	err := f()
	took := int64(w.writes.endWrite(begun))
	d.exitTimer.Stop()
	if d.hangTimer.Stop() {
		w.idle.Store(d)
	} else {
		<-d.muted
		if w.hungWrites.Add(-1) == 0 {
			w.logger.Warn("the disk is responding again", "dir", w.dir)
		}
	}
	if took > w.slowest.Load() {
		w.slowest.Store(took)
	}
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	cause := fmt.Errorf("%s: %w", what, err)
	if errors.Is(err, syscall.ENOSPC) {
		cause = fmt.Errorf("the disk of %s is full: free some space and restart the node; no acknowledged write is lost: %w", w.dir, cause)
	}
	w.fatal(cause)
	return err
}

// IsMonotonic forwards the optional raft.MonotonicLogStore method, which embedding LogStore would otherwise hide.
func (w *watchedLog) IsMonotonic() bool {
	m, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (w *watchedLog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

func (w *watchedLog) StoreLogs(ls []*raft.Log) error {
	begun := time.Now()
	err := w.writeWithWatchdog("write the log", func() error { return w.LogStore.StoreLogs(ls) })
	w.lastAppend.Store(int64(time.Since(begun)))
	return err
}

// Set stores a key. If the key is a vote's candidate, Set then stores the vote's term, which SetUint64 has held
// back.
//
// This reverses Raft's order, so that a crash between the two writes leaves only a harmless vote in a past term.
// With the term first, a crash would leave a vote for the previous candidate in the new term. Raft would grant that
// vote again without comparing logs.
func (w *watchedLog) Set(key, val []byte) error {
	err := w.writeWithWatchdog("write a vote", func() error { return w.LogStore.Set(key, val) })
	if err != nil || string(key) != keyVoteCandidate {
		return err
	}
	return w.writeWithWatchdog("write a vote", func() error { return w.LogStore.SetUint64([]byte(keyVoteTerm), w.voteTerm) })
}

// SetUint64 always returns nil, because Raft panics if it cannot store a term; see node_failstop.go. A failed node
// still cannot vote, because voting also calls Set, which returns the error.
func (w *watchedLog) SetUint64(key []byte, val uint64) error {
	switch string(key) {
	case keyVoteTerm:
		w.voteTerm = val
		return nil
	case keyTerm:
		w.term.Store(val)
	}
	_ = w.writeWithWatchdog("write the term", func() error { return w.LogStore.SetUint64(key, val) })
	return nil
}

// Get returns an error once the node has failed, so that Raft cannot repeat a vote that may not be on disk.
func (w *watchedLog) Get(key []byte) ([]byte, error) {
	if err := w.failure(); err != nil {
		return nil, err
	}
	return w.LogStore.Get(key)
}

// GetLog reads an entry. On any error other than raft.ErrLogNotFound, it fail-stops the node and returns a no-op
// entry with term 0, because Raft could panic on the error; see node_failstop.go.
func (w *watchedLog) GetLog(index uint64, e *raft.Log) error {
	if w.failure() == nil {
		err := w.LogStore.GetLog(index, e)
		if err == nil || errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
		w.fatal(fmt.Errorf("read the log: %w", err))
	}
	*e = raft.Log{Index: index, Type: raft.LogNoop}
	return nil
}

func (w *watchedLog) DeleteRange(lo, hi uint64) error {
	return w.writeWithWatchdog("truncate the log", func() error { return w.LogStore.DeleteRange(lo, hi) })
}
