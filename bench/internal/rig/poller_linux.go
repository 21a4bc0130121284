package rig

import (
	"context"
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// poller calls a handler for each descriptor that is ready. It owns the descriptors.
type poller struct {
	epoll    int
	handlers map[int]func(events uint32) error
	buffer   []byte // read buffer shared by all sockets
}

func newPoller() (*poller, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("poll connections: %w", err)
	}
	return &poller{epoll: epoll, handlers: map[int]func(uint32) error{}, buffer: make([]byte, 256<<10)}, nil
}

func (p *poller) close() {
	for fd := range p.handlers {
		p.closeFD(fd)
	}
	_ = unix.Close(p.epoll)
}

// watch calls handle when fd becomes readable or writable. The events are edge-triggered.
func (p *poller) watch(fd int, handle func(events uint32) error) error {
	p.handlers[fd] = handle
	return unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(fd)})
}

func (p *poller) closeFD(fd int) {
	delete(p.handlers, fd)
	_ = unix.Close(fd)
}

// listen registers l with the poller, and calls accepted for each new connection.
func (p *poller) listen(l *net.TCPListener, accepted func(fd int) error) error {
	raw, err := l.SyscallConn()
	if err != nil {
		return err
	}
	var own int
	if failed := raw.Control(func(fd uintptr) { own, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }); failed != nil || err != nil {
		return errors.Join(failed, err)
	}
	return p.watch(own, func(uint32) error {
		for {
			fd, _, err := unix.Accept4(own, unix.SOCK_CLOEXEC)
			if err == unix.EAGAIN {
				return nil
			}
			if err == nil {
				err = accepted(fd)
			}
			if err != nil {
				return fmt.Errorf("accept at %s: %w", l.Addr(), err)
			}
		}
	})
}

// run handles events until ctx ends. It calls after() at the end of each batch of events.
func (p *poller) run(ctx context.Context, after func() error) error {
	var events [128]unix.EpollEvent
	for ctx.Err() == nil {
		n, err := unix.EpollWait(p.epoll, events[:], 100)
		if err != nil && err != unix.EINTR {
			return fmt.Errorf("poll connections: %w", err)
		}
		for _, e := range events[:max(n, 0)] {
			if handle := p.handlers[int(e.Fd)]; handle != nil {
				if err := handle(e.Events); err != nil {
					return err
				}
			}
		}
		if err := after(); err != nil {
			return err
		}
	}
	return nil
}

// socket is a non-blocking connection that a poller serves.
type socket struct {
	fd     int // -1 once it is closed
	unsent []byte
}

// serve registers s with the poller. It calls received with the data of each read, in a reused buffer, and with nil
// when the peer closes the connection.
func (p *poller) serve(s *socket, received func([]byte)) error {
	ended := false
	handle := func(events uint32) error {
		s.flush()
		for !ended && events&^unix.EPOLLOUT != 0 {
			n, err := unix.Read(s.fd, p.buffer)
			if err == unix.EAGAIN {
				break
			}
			ended = n <= 0
			if ended {
				received(nil)
				break
			}
			// A short read has drained the socket. Keep reading after EPOLLRDHUP, because an EOF that arrived with
			// the data gets no further event.
			received(p.buffer[:n])
			if n < len(p.buffer) && events&unix.EPOLLRDHUP == 0 {
				break
			}
		}
		return nil
	}
	return errors.Join(unix.SetNonblock(s.fd, true), unix.SetsockoptInt(s.fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1), p.watch(s.fd, handle))
}

// closeSocket closes s, if it is open.
func (p *poller) closeSocket(s *socket) {
	if s.fd >= 0 {
		p.closeFD(s.fd)
		s.fd = -1
	}
}

// flush writes as much as possible without blocking. After a write error it discards the data, and the next read
// reports the closed connection.
func (s *socket) flush() {
	if len(s.unsent) == 0 {
		return
	}
	switch n, err := unix.Write(s.fd, s.unsent); {
	case err == unix.EAGAIN:
	case err != nil || n == len(s.unsent):
		s.unsent = s.unsent[:0]
	default:
		s.unsent = s.unsent[n:]
	}
}
