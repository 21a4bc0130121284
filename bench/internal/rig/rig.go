// Package rig provides two helper servers for benchmarks: a proxy that adds network latency, and a responder that
// does no work.
//
// Each serves all its connections on one thread, using epoll directly, because it shares the machine with the
// servers under test. Go's netpoller would cost a goroutine switch per message, and would round a short delay up to
// a millisecond.
package rig

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// Route pairs a listener of the proxy with the IPv4 address to forward to.
type Route struct {
	From *net.TCPListener
	To   netip.AddrPort
}

// Proxy forwards connections until ctx ends, and adds half of roundTrip to each direction.
// It suits only clients that wait for their replies: it buffers without a limit, and when
// one side of a connection closes, it closes the other without waiting for a slow reader.
func Proxy(ctx context.Context, roundTrip time.Duration, routes []Route) error {
	return runProxy(ctx, roundTrip, routes)
}

// Respond replies to every RESP command as if it were an allowed THROTTLE, until ctx ends. It counts "*" characters
// instead of parsing, so arguments must not contain "*". The exception is INFO ALL, sent on its own, which returns
// the process's CPU time and the number of commands other than CONFIG.
func Respond(ctx context.Context, l *net.TCPListener) error { return runResponder(ctx, l) }
