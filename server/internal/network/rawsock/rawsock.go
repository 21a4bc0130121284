// Package rawsock reads and writes non-blocking sockets with raw system calls, which bypass Go's scheduler.
//
// When an ordinary system call lasts 20 µs, as a send often does, the scheduler wakes another thread to take over
// the processor. Raw calls avoid this handoff. The package also uses recv and send, which, unlike read and write,
// bypass the kernel's file layer and its permission checks. On systems other than Linux, it falls back to package
// net.
package rawsock

import "net"

// Listener wraps l so that its TCP connections use raw system calls. They otherwise behave the same.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Conn(c), err
}

// Conn wraps a TCP connection to use raw system calls. Other connections are returned unchanged.
func Conn(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return wrapTCPConn(tcp)
	}
	return c
}
