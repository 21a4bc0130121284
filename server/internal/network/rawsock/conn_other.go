//go:build !linux

package rawsock

import "net"

func wrapTCPConn(c *net.TCPConn) net.Conn { return c }
