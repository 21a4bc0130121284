// Package rig has the servers that a benchmark puts around the ones it measures: a
// proxy that adds a network's delay, and a responder that does no work.
//
// Each serves all its connections on one thread with its own poller. They share the
// machine with what is measured, and Go's poller would cost a goroutine switch for each
// message and round a short delay up to a millisecond.
package rig

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// Route is a port of a proxy, and the IPv4 address that it stands for.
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

// Respond gives each command of the Redis protocol the reply of an allowed THROTTLE, until
// ctx ends. It does not parse: it counts the character *, so no argument may have one.
// INFO ALL, sent alone, returns the process's CPU time and the number of commands but CONFIG.
func Respond(ctx context.Context, l *net.TCPListener) error { return runResponder(ctx, l) }
