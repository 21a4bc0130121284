//go:build !linux

package transport

import "net"

// There are no event loops on this system: a goroutine serves each connection.
type eventLoops struct{ s *Server }

type pendingBatch struct{}

type syncWait struct{}

type loopTLS struct{}

func (*eventLoops) stop()                {}
func (*eventLoops) adoptConn(*conn) bool { return false }
func (*eventLoops) drain()               {}
func (c *conn) canMoveToEventLoop() bool { return false }
func (c *conn) leaveLoopTLS() bool       { return true }
func (c *conn) sendCloseNotifyOnLoop()   {}
func shutdownSocket(int)                 {}

const initialGoroutineRounds, minBackoffRounds = 0, 0

// unackedBytes returns 0, because the count is only available on Linux.
func unackedBytes(net.Conn) int { return 0 }

func setTCPCork(net.Conn, int) {}
