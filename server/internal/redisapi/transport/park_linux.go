package transport

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// epollParker lets an event loop wait for epoll events by parking in Go's scheduler instead of blocking in a system
// call. The loop and the goroutines that it exchanges work with can then take turns on one thread. Waking another
// thread for each exchange would add 25% to the latency on a Raft follower.
type epollParker struct {
	file *os.File // a duplicate of the epoll instance, which Go's poller watches
	raw  syscall.RawConn
	try  func(uintptr) bool // the method value p.poll, cached to avoid an allocation

	epoll  int
	events []unix.EpollEvent
	ready  int
	err    error
}

func newEpollParker(epoll int) (*epollParker, error) {
	if err := unix.SetNonblock(epoll, true); err != nil { // Go's poller only accepts non-blocking files
		return nil, os.NewSyscallError("fcntl", err)
	}
	fd, err := unix.FcntlInt(uintptr(epoll), unix.F_DUPFD_CLOEXEC, 1)
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	p := &epollParker{file: os.NewFile(uintptr(fd), "epoll"), epoll: epoll, events: make([]unix.EpollEvent, loopEvents)}
	p.try = p.poll
	p.raw, err = p.file.SyscallConn()
	if err == nil {
		err = p.file.SetReadDeadline(time.Time{}) // fails if the file was not registered with Go's poller
	}
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *epollParker) close() { _ = p.file.Close() }

// wait returns the next events, or none after interrupt.
func (p *epollParker) wait() ([]unix.EpollEvent, error) {
	p.ready, p.err = 0, nil
	err := p.raw.Read(p.try)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = p.file.SetReadDeadline(time.Time{})
	}
	if err != nil {
		return nil, err
	}
	return p.events[:p.ready], p.err
}

// interrupt makes the current or next call of wait return. Any goroutine may call it.
func (p *epollParker) interrupt() { _ = p.file.SetReadDeadline(longAgo) }

// poll checks for events without blocking, and reports whether wait should return. With a timeout of 0, epoll_wait
// never fails with EINTR.
func (p *epollParker) poll(uintptr) bool {
	p.ready, p.err = unix.EpollWait(p.epoll, p.events, 0)
	p.ready = max(p.ready, 0)
	return p.ready > 0 || p.err != nil
}
