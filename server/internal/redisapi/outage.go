package redisapi

import (
	"errors"
	"net"
	"sync"
)

// setOutage implements DEBUG OUTAGE. During an outage, only the connection with the ID keep is served, and the ports
// refuse connections as if the server had stopped. The kernel gives the TCP port to no other process meanwhile, because
// the kept connection still uses the port.
func (s *Server) setOutage(on bool, keep uint64) error {
	if !on {
		s.transport.Resume()
	}
	var errs []error
	for _, l := range s.listeners {
		errs = append(errs, l.(*pausableListener).setPaused(on))
	}
	if on {
		s.transport.Suspend(keep, s.endAbandonedOutage)
	}
	return errors.Join(errs...)
}

// endAbandonedOutage ends an outage whose connection has closed, because no other could end it.
func (s *Server) endAbandonedOutage() {
	if err := s.setOutage(false, 0); err != nil {
		s.cfg.Log.Error("cannot listen again after DEBUG OUTAGE", "error", err)
	}
}

// pausableListener is a listener whose socket can be closed and opened again without ending Accept.
type pausableListener struct {
	addr   net.Addr
	reopen func() (net.Listener, error)

	mu      sync.Mutex
	changed *sync.Cond
	socket  net.Listener // nil while the listener is paused or closed
	closed  bool
}

func newPausableListener(socket net.Listener, reopen func() (net.Listener, error)) *pausableListener {
	l := &pausableListener{addr: socket.Addr(), reopen: reopen, socket: socket}
	l.changed = sync.NewCond(&l.mu)
	return l
}

func (l *pausableListener) Addr() net.Addr { return l.addr }

func (l *pausableListener) Accept() (net.Conn, error) {
	for {
		socket := l.awaitSocket()
		if socket == nil {
			return nil, net.ErrClosed
		}
		conn, err := socket.Accept()
		if err == nil || l.isCurrent(socket) {
			return conn, err
		}
	}
}

// awaitSocket waits for the end of a pause. It returns nil once the listener is closed.
func (l *pausableListener) awaitSocket() net.Listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.socket == nil && !l.closed {
		l.changed.Wait()
	}
	return l.socket
}

func (l *pausableListener) isCurrent(socket net.Listener) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.socket == socket
}

func (l *pausableListener) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	return l.setPaused(true)
}

func (l *pausableListener) setPaused(paused bool) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.changed.Broadcast()
	switch {
	case paused && l.socket != nil:
		err = l.socket.Close()
		l.socket = nil
	case !paused && l.socket == nil && !l.closed:
		l.socket, err = l.reopen()
	}
	return err
}
