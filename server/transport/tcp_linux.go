package transport

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// unackedBytes returns how many bytes the client's system has not received yet, or 0 if that is unknown.
// The end of the stream counts as a byte.
func unackedBytes(nc net.Conn) (n int) {
	withSocketFD(nc, func(fd int) { n, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return n
}

// setTCPCork makes the system collect what is written until it fills a packet (on is 1), or send it at once (0).
func setTCPCork(nc net.Conn, on int) {
	withSocketFD(nc, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_CORK, on) })
}

// withSocketFD calls f with the file descriptor of a client's socket, if there is one.
func withSocketFD(nc net.Conn, f func(fd int)) {
	sock, ok := socketOf(nc)
	if !ok {
		return
	}
	if sc, ok := sock.Conn.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
