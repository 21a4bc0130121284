package transport

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// epollParker lets a goroutine wait for an epoll instance in Go's scheduler and not in a system call. The goroutines that it has
// woken then run on its thread, and it continues on the thread of the one that wakes it. Waking another thread both ways
// would add a quarter to the latency of a follower.
type epollParker struct {
	file *os.File // a duplicate of the epoll instance, which Go's poller watches
	raw  syscall.RawConn
	try  func(uintptr) bool // poll, allocated once

	epoll  int
	events []unix.EpollEvent
	ready  int
	err    error
}

func newEpollParker(epoll int) (*epollParker, error) {
	if err := unix.SetNonblock(epoll, true); err != nil { // Go's poller takes no other files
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
		err = p.file.SetReadDeadline(time.Time{}) // fails if the poller has not taken it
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

// interrupt ends the present wait, or else the next. Any goroutine may call it.
func (p *epollParker) interrupt() { _ = p.file.SetReadDeadline(longAgo) }

// poll reports whether the wait is over. Without a time-out, epoll_wait is never interrupted by a signal.
func (p *epollParker) poll(uintptr) bool {
	p.ready, p.err = unix.EpollWait(p.epoll, p.events, 0)
	p.ready = max(p.ready, 0)
	return p.ready > 0 || p.err != nil
}
