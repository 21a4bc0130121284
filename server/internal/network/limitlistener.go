package network

import (
	"net"
	"sync"
	"time"
)

// limitListener limits the number of open connections. Further connections wait in the kernel's accept backlog
// until one is closed.
type limitListener struct {
	net.Listener
	slots chan struct{} // semaphore with one element per open connection, and one for a pending Accept
	full  func()
	done  chan struct{} // closed by Close: Accept stops waiting for a slot
	once  sync.Once
}

// LimitListener returns a listener that keeps no more than the given number of connections open. full, if not nil,
// is called about once a second while Accept is blocked by the limit.
func LimitListener(l net.Listener, most int, full func()) net.Listener {
	return &limitListener{Listener: l, slots: make(chan struct{}, most), full: full, done: make(chan struct{})}
}

// Accept waits for a slot, then for a connection.
func (l *limitListener) Accept() (net.Conn, error) {
	if !l.acquireSlot() {
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	return &limitConn{Conn: c, releaseSlot: sync.OnceFunc(func() { <-l.slots })}, nil
}

// acquireSlot waits for a free slot. It returns false if the listener is closed.
func (l *limitListener) acquireSlot() bool {
	for {
		var again <-chan time.Time
		if len(l.slots) == cap(l.slots) && l.full != nil {
			l.full()
			again = time.After(time.Second)
		}
		select {
		case l.slots <- struct{}{}:
			return true
		case <-l.done:
			return false
		case <-again:
		}
	}
}

func (l *limitListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

// limitConn frees its slot when it is closed, which net/http may do twice.
type limitConn struct {
	net.Conn
	releaseSlot func()
}

func (c *limitConn) Close() error {
	defer c.releaseSlot()
	return c.Conn.Close()
}
