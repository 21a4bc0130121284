//go:build !linux

package rawsock

import "net"

func wrap(c *net.TCPConn) net.Conn { return c }
