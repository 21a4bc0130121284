//go:build !linux

package transport

import "net"

// There are no event loops on this system: a goroutine serves each connection.
type loops struct{ s *Server }

type slot struct{}

func (*loops) stop()            {}
func (*loops) adopt(*conn) bool { return false }
func (*loops) drain()           {}
func (c *conn) mayMove() bool   { return false }
func hangUp(int)                {}

const stayFirst, stayLeast = 0, 0

// unacknowledged is unknown here.
func unacknowledged(net.Conn) int { return 0 }

func cork(net.Conn, int) {}
