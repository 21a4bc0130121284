// Package rawsock reads and writes sockets that never block, without telling Go's scheduler.
//
// The scheduler takes the processor from a system call that lasts 20 µs, as a send often does, and wakes another thread
// for it. And recv and send, unlike read and write, bypass the kernel's file layer and its permission checks. On systems
// other than Linux, package net does the work.
package rawsock

import "net"

// Listener returns a listener whose TCP connections work that way, and behave like those of l.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Conn(c), err
}

// Conn is Listener for one connection. It returns any other than a TCP connection as it is.
func Conn(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return wrap(tcp)
	}
	return c
}
