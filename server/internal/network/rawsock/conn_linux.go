package rawsock

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Recv is read(2) for a non-blocking socket.
func Recv(fd int, b []byte) (int, error) { return rawSocketSyscall(unix.SYS_RECVFROM, fd, b, 0) }

// Send is write(2) for a non-blocking socket.
func Send(fd int, b []byte) (int, error) {
	return rawSocketSyscall(unix.SYS_SENDTO, fd, b, unix.MSG_NOSIGNAL)
}

func rawSocketSyscall(number uintptr, fd int, b []byte, flags uintptr) (int, error) {
	n, _, errno := syscall.RawSyscall6(number, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), flags, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// conn makes the system calls itself, and leaves waiting and closing to package net.
type conn struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer holds the state of a Read or Write in progress. It avoids allocating a closure for each call.
type transfer struct {
	deadline lazyDeadline

	mu  sync.Mutex
	try func(fd uintptr) (done bool) // recv or send
	b   []byte
	n   int
	err error
}

func wrapTCPConn(tcp *net.TCPConn) net.Conn {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return tcp
	}
	c := &conn{Conn: tcp, raw: raw}
	c.in.try, c.out.try = c.in.recv, c.out.send
	c.in.deadline.apply, c.out.deadline.apply = tcp.SetReadDeadline, tcp.SetWriteDeadline
	return c
}

func (c *conn) SyscallConn() (syscall.RawConn, error) { return c.raw, nil }
func (c *conn) CloseWrite() error                     { return c.Conn.(*net.TCPConn).CloseWrite() }

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 { // recv would return 0, which looks like EOF
		return c.Conn.Read(b)
	}
	c.in.begin(b)
	n, err := c.finishTransfer(&c.in, "read", c.raw.Read(c.in.try))
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	c.out.begin(b)
	return c.finishTransfer(&c.out, "write", c.raw.Write(c.out.try))
}

func (t *transfer) begin(b []byte) {
	t.mu.Lock()
	t.deadline.setInUse(true)
	t.b, t.n, t.err = b, 0, nil
}

// finishTransfer unlocks t and returns its result, or waitErr if waiting for the socket failed. Errors mimic
// package net's, because net/http uses OpError.Op to distinguish a broken connection from a bad request.
func (c *conn) finishTransfer(t *transfer, op string, waitErr error) (int, error) {
	defer t.mu.Unlock()
	t.deadline.setInUse(false)
	t.b = nil
	if e, ok := errors.AsType[*net.OpError](waitErr); ok {
		e.Op = op
	}
	if waitErr != nil || t.err == nil {
		return t.n, waitErr
	}
	return t.n, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.err)}
}

func (t *transfer) recv(fd uintptr) (done bool) {
	for {
		t.n, t.err = Recv(int(fd), t.b)
		if t.err != unix.EINTR {
			return t.err != unix.EAGAIN
		}
	}
}

func (t *transfer) send(fd uintptr) (done bool) {
	for t.n < len(t.b) {
		var n int
		n, t.err = Send(int(fd), t.b[t.n:])
		if t.err != nil && t.err != unix.EINTR {
			return t.err != unix.EAGAIN
		}
		t.n += n
	}
	return true
}
