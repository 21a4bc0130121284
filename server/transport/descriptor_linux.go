package transport

import (
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// A connection changes between Go's poller and an event loop by way of a second file descriptor. If none is free, it must
// go on nevertheless: it may be owed the replies to requests that were charged.

// dupSocketFD returns a file descriptor for the socket that stays open when the connection is closed. It is
// above 0.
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
	nc, err := net.FileConn(file) // a duplicate
	if err != nil {
		return &fileConn{file, info.Local, info.Remote}
	}
	_ = file.Close()
	return nc
}

// fileConn is a socket that package os serves, which needs no further descriptor.
type fileConn struct {
	*os.File
	local, remote net.Addr
}

func (c *fileConn) LocalAddr() net.Addr  { return c.local }
func (c *fileConn) RemoteAddr() net.Addr { return c.remote }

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
