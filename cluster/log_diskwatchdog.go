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

// watchedLog watches the disk under Raft's log. A write that hangs does not cause an election, because the
// leader's heartbeats go on, although it can decide nothing. So after hangAfter this node sends nothing to
// the others, and they elect another leader. After exitAfter the node fails. After an error it fails at
// once, because nobody knows what is on disk.
type watchedLog struct {
	LogStore
	failStop
	dir       string // for messages
	hangAfter time.Duration
	logger    *slog.Logger

	hungWrites atomic.Int32             // writes in progress that have taken longer than hangAfter
	slowest    atomic.Int64             // write, ns
	idle       atomic.Pointer[watchdog] // reused, so that an append allocates no timers
	term       atomic.Uint64            // the newest term, from when its write begins; Raft reveals it only afterwards

	voteTerm uint64 // of the vote that Raft's main loop is storing; see Set
}

// watchdog times one write.
type watchdog struct {
	hangTimer, exitTimer *time.Timer
	muted                chan struct{}
}

// isHung reports whether a write hangs now. The transport then sends nothing.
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
		w.logger.Error("the disk hangs: nothing is sent to the other nodes, so that they elect another leader", "dir", w.dir, "for", w.hangAfter)
		close(d.muted)
	})
	d.exitTimer = time.AfterFunc(exitAfter, func() {
		w.fatal(fmt.Errorf("a write to the log in %s has not ended for %v: the disk hangs; the node ends so that nothing waits for it", w.dir, exitAfter))
	})
	return d
}

func (w *watchedLog) writeWithWatchdog(what string, f func() error) error {
	if err := w.failure(); err != nil {
		return err
	}
	begun, d := time.Now(), w.armWatchdog()
	err := f()
	d.exitTimer.Stop()
	if d.hangTimer.Stop() {
		w.idle.Store(d)
	} else {
		<-d.muted
		if w.hungWrites.Add(-1) == 0 {
			w.logger.Warn("the disk answers again", "dir", w.dir)
		}
	}
	if took := int64(time.Since(begun)); took > w.slowest.Load() {
		w.slowest.Store(took)
	}
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	cause := fmt.Errorf("%s: %w", what, err)
	if errors.Is(err, syscall.ENOSPC) {
		cause = fmt.Errorf("the disk of %s is full: make room and start the node again: nothing that was answered is lost: %w", w.dir, cause)
	}
	w.fatal(cause)
	return err
}

// IsMonotonic passes on raft.MonotonicLogStore, which embedding the interface would hide.
func (w *watchedLog) IsMonotonic() bool {
	m, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (w *watchedLog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

func (w *watchedLog) StoreLogs(ls []*raft.Log) error {
	return w.writeWithWatchdog("write the log", func() error { return w.LogStore.StoreLogs(ls) })
}

// Set writes a vote's term after its candidate. Raft writes the term first, so a crash would leave a vote in the new
// term for the previous candidate, and Raft repeats a vote without comparing the logs. A crash in this order leaves a
// vote in a past term, which no longer counts.
func (w *watchedLog) Set(key, val []byte) error {
	err := w.writeWithWatchdog("write a vote", func() error { return w.LogStore.Set(key, val) })
	if err != nil || string(key) != keyVoteCandidate {
		return err
	}
	return w.writeWithWatchdog("write a vote", func() error { return w.LogStore.SetUint64([]byte(keyVoteTerm), w.voteTerm) })
}

// SetUint64 hides its error; see node_failstop.go. A vote also needs Set, which then fails.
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

// Get keeps a failed node from repeating a vote that may not be on disk.
func (w *watchedLog) Get(key []byte) ([]byte, error) {
	if err := w.failure(); err != nil {
		return nil, err
	}
	return w.LogStore.Get(key)
}

// GetLog hides its error behind an entry that matches no term and does nothing; see node_failstop.go.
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
	return w.writeWithWatchdog("shorten the log", func() error { return w.LogStore.DeleteRange(lo, hi) })
}
