package transport

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/server/internal/network/rawsock"
)

// unackedBytes returns the number of written bytes that the peer has not acknowledged, or 0 if that is unknown. A
// FIN counts as one byte.
func unackedBytes(nc net.Conn) (n int) {
	withSocketFD(nc, func(fd int) { n, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return n
}

// setTCPCork sets TCP_CORK. With 1, the kernel holds back data until it fills a packet. With 0, it sends the data
// at once.
func setTCPCork(nc net.Conn, on int) {
	withSocketFD(nc, func(fd int) { setTCPCorkOnFD(fd, on) })
}

func setTCPCorkOnFD(fd, on int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_CORK, on) }

// sendNonblocking sends as much of out as fits in the socket buffer.
func sendNonblocking(fd int, out []byte) (sent int, err error) {
	for sent < len(out) {
		n, err := rawsock.Send(fd, out[sent:])
		sent += n
		switch err {
		case nil, unix.EINTR:
		case unix.EAGAIN:
			return sent, nil
		default:
			return sent, err
		}
	}
	return sent, nil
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
