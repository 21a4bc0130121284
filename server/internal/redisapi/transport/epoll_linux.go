package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/engine/grid"
)

// Tuning constants for the event loops.
const (
	// These constants set how many round trips a connection stays on its goroutine before it moves to an event
	// loop. A new connection stays for initialGoroutineRounds, within which most short-lived connections end. A
	// connection that comes back from a loop stays for minBackoffRounds. That doubles with each return, up to
	// maxBackoffRounds, to amortize the cost of moving.
	initialGoroutineRounds = 4
	minBackoffRounds       = 16
	maxBackoffRounds       = 4096

	flushThreshold    = 32 << 10  // bytes of buffered replies at which a loop writes them, even if more connections are ready
	maxLoopReplyBytes = 256 << 10 // largest reply buffer that a loop retains; a client with more buffered replies is handed to a goroutine
	loopEvents        = 128       // events per call of epoll_wait

	idleSweepInterval = time.Second // how often a loop checks for idle connections
	idleSweepBatch    = 512         // connections checked per step, so that the sweep does not delay requests
)

// eventLoops holds a Server's event loops. They start lazily, when the first connection moves to a loop, and run
// until stop.
type eventLoops struct {
	s       *Server
	running sync.WaitGroup

	mu      sync.Mutex
	started bool
	all     []*eventLoop // empty if the loops could not be started
}

// eventLoop is one epoll event loop. Other goroutines may only access load and the fields that mu protects.
type eventLoop struct {
	s     *Server
	epoll int // file descriptor
	wake  int // eventfd that interrupts epoll_wait
	load  atomic.Int64

	mu     sync.Mutex
	inbox  []func()      // functions to run on the loop's goroutine, in order
	posted chan struct{} // wakes the loop once epoll has failed; nil until then
	closed bool          // the descriptors are closed, and their numbers may be reused

	ended bool
	conns []*conn   // indexed by file descriptor; nil for descriptors that are not on this loop
	now   time.Time // time of the last idle sweep, used as a coarse clock

	served   int64 // total bytes of input served
	caughtUp int64 // value of served when epoll_wait last returned all ready connections

	// Buffers shared by the loop's connections.
	in            []byte
	args          [][]byte
	out           []byte
	pendingWrites []pendingWrite

	batches *submissions // nil without Options.FlushWaits

	unsynced    *syncGroup // the current poll's connections that wait for the disk; nil if there are none
	spareGroups []*syncGroup
}

// shutdownSocket shuts down the socket of a connection on an event loop, which the loop then notices. Any goroutine
// may call it. The caller must hold conn.mu, so that fd cannot have been reused.
func shutdownSocket(fd int) { _ = unix.Shutdown(fd, unix.SHUT_RDWR) }

// start starts the loops if they are not running, and reports whether they are.
func (ls *eventLoops) start() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.started {
		return len(ls.all) > 0
	}
	ls.started = true
	var all []*eventLoop
	for range ls.s.o.Loops {
		l, err := newEventLoop(ls.s)
		if err != nil {
			ls.s.o.Log.Error("the event loops cannot be started, goroutines serve all connections", "error", err)
			for _, l := range all {
				l.close()
			}
			return false
		}
		all = append(all, l)
	}
	ls.all = all
	for _, l := range all {
		ls.running.Go(l.run)
	}
	ls.running.Go(ls.runIdleSweeps)
	return true
}

// runIdleSweeps periodically makes every loop check for idle connections, until the server stops.
func (ls *eventLoops) runIdleSweeps() {
	for {
		select {
		case now := <-time.After(grid.Until(time.Now(), idleSweepInterval)):
			ls.postToAll(func(l *eventLoop) { l.sweepIdleConns(now, 0) })
		case <-ls.s.done:
			return
		}
	}
}

func newEventLoop(s *Server) (*eventLoop, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	wake, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		_ = unix.Close(epoll)
		return nil, os.NewSyscallError("eventfd", err)
	}
	l := &eventLoop{s: s, now: time.Now(), epoll: epoll, wake: wake, in: make([]byte, bufSmall+bufLarge), out: make([]byte, 0, bufLarge)}
	err = l.watchReadable(wake)
	if err == nil && s.o.FlushWaits {
		l.batches, err = newSubmissions(epoll)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *eventLoop) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	if l.batches != nil {
		l.batches.parker.close()
	}
	_ = unix.Close(l.epoll)
	_ = unix.Close(l.wake)
}

// watchReadable registers fd with epoll for read events.
func (l *eventLoop) watchReadable(fd int) error {
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}))
}

// post runs f soon on the goroutine of the loop, unless the loop has ended. Any goroutine may call it.
func (l *eventLoop) post(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.inbox = append(l.inbox, f)
	if l.posted != nil {
		select {
		case l.posted <- struct{}{}:
		default:
		}
	} else if len(l.inbox) == 1 {
		l.wakeUp()
	}
}

// wakeUp interrupts the loop's current or next epoll_wait.
func (l *eventLoop) wakeUp() {
	var one [8]byte
	binary.NativeEndian.PutUint64(one[:], 1)
	_, _ = unix.Write(l.wake, one[:])
}

// handleWakeup resets the eventfd and runs the posted functions.
func (l *eventLoop) handleWakeup() {
	var count [8]byte
	_, _ = unix.Read(l.wake, count[:])
	l.runPostedFuncs()
}

// postToAll runs f soon on every loop.
func (ls *eventLoops) postToAll(f func(*eventLoop)) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.all {
		l.post(func() { f(l) })
	}
}

// stop stops the loops and waits for them to exit. All connections must already be closed.
func (ls *eventLoops) stop() {
	ls.postToAll(func(l *eventLoop) { l.ended = true })
	ls.running.Wait()
}

// run is the loop's goroutine. Without Options.FlushWaits, it blocks in epoll_wait and is locked to its thread.
// Go's scheduler preempts it every 10 ms. If it were not locked, it could resume on another thread, which would
// often have to wait for a CPU.
func (l *eventLoop) run() {
	defer l.close()
	if l.batches != nil {
		l.runWithAsyncCommits()
		return
	}
	runtime.LockOSThread()
	events := make([]unix.EpollEvent, loopEvents)
	for !l.ended {
		n, err := unix.EpollWait(l.epoll, events, -1)
		if err != nil && !errors.Is(err, unix.EINTR) {
			l.handleEpollFailure(err)
			return
		}
		if n < len(events) {
			l.caughtUp = l.served
		}
		woken := false
		for i := range max(n, 0) {
			if fd := int(events[i].Fd); fd == l.wake {
				woken = true
			} else if c := l.conns[fd]; c != nil { // nil if the connection has left the loop since epoll_wait returned
				l.handleReadable(c)
			}
			if len(l.out) >= flushThreshold {
				l.flushReplies()
			}
		}
		l.requestSync()
		l.flushReplies()
		if woken {
			l.handleWakeup()
		}
	}
}

// handleEpollFailure reports an epoll_wait error to Serve, and hands the loop's connections to goroutines,
// including connections that arrive later. It returns when the loop is stopped.
func (l *eventLoop) handleEpollFailure(err error) {
	l.epoll = -1 // do not use or close the descriptor again: it was probably closed elsewhere, and its number may be reused
	l.mu.Lock()
	l.posted = make(chan struct{}, 1)
	l.mu.Unlock()
	l.s.stopAcceptingWithError(fmt.Errorf("event loop: %w", os.NewSyscallError("epoll_wait", err)))
	l.handOffAllConns()
	for l.runPostedFuncs(); !l.ended; l.runPostedFuncs() {
		<-l.posted
	}
}

// stopAcceptingWithError closes the listeners and makes every call of Serve return err.
func (s *Server) stopAcceptingWithError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure.CompareAndSwap(nil, &err)
	s.closeListeners()
}

// runPostedFuncs runs the functions queued by post.
func (l *eventLoop) runPostedFuncs() {
	l.mu.Lock()
	inbox := l.inbox
	l.inbox = nil
	l.mu.Unlock()
	for _, f := range inbox {
		f()
	}
}
