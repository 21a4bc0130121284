package transport

import (
	"errors"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Moving a connection between Go's poller and an event loop duplicates its file descriptor. The connection must
// survive even if no descriptor is free, because the client may be waiting for replies to requests that were
// already charged.

// dupSocketFD duplicates the socket's file descriptor. The duplicate is greater than 0, and stays open when sc is
// closed.
func dupSocketFD(sc syscall.Conn) (fd int, err error) {
	raw, err := sc.SyscallConn()
	if err != nil {
		return 0, err
	}
	var fault error
	err = raw.Control(func(own uintptr) { fd, fault = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 1) })
	if err == nil {
		err = os.NewSyscallError("fcntl", fault)
	}
	return fd, err
}

// newConnFromFD returns a connection for a non-blocking socket, and takes over the file descriptor.
func newConnFromFD(fd int, info ConnInfo) net.Conn {
	file := os.NewFile(uintptr(fd), "connection")
	nc, err := net.FileConn(file) // duplicates the descriptor, which fails if none is free
	if err != nil {
		return &fileConn{file, info.Local, info.Remote}
	}
	_ = file.Close()
	return nc
}

// fileConn is a net.Conn backed by an os.File. Unlike net.FileConn, it needs no second file descriptor.
type fileConn struct {
	*os.File
	local, remote net.Addr
}

func (c *fileConn) LocalAddr() net.Addr  { return c.local }
func (c *fileConn) RemoteAddr() net.Addr { return c.remote }

// Read returns a timeout as a net.Error. A tls.Conn would treat an os.PathError as permanent.
func (c *fileConn) Read(b []byte) (int, error) {
	n, err := c.File.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

func (c *fileConn) CloseWrite() error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var fault error
	err = raw.Control(func(fd uintptr) { fault = unix.Shutdown(int(fd), unix.SHUT_WR) })
	if err != nil {
		return err
	}
	return os.NewSyscallError("shutdown", fault)
}
