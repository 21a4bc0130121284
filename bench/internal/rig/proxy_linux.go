package rig

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

type proxy struct {
	*poller
	delay time.Duration
	queue []packet  // ordered by due time, since all packets have the same delay
	timer int       // a timerfd, chosen because it has no timer slack
	armed time.Time // deadline that timer was last set to
}

// packet holds the data of one read until it is due for delivery.
type packet struct {
	due      time.Time
	from, to *socket
	data     []byte // nil means that the sender has closed its connection
}

func runProxy(ctx context.Context, roundTrip time.Duration, routes []Route) error {
	poll, err := newPoller()
	if err != nil {
		return err
	}
	defer poll.close()
	p := &proxy{poller: poll, delay: roundTrip / 2}
	p.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create a timer: %w", err)
	}
	if err := p.watch(p.timer, func(uint32) error { return nil }); err != nil {
		return err
	}
	for _, r := range routes {
		if !r.To.Addr().Is4() {
			return fmt.Errorf("%s is not an IPv4 address", r.To)
		}
		if err := p.listen(r.From, func(fd int) error { return p.connect(fd, r.To) }); err != nil {
			return err
		}
	}
	return p.run(ctx, p.deliverDuePackets)
}

// connect pairs a client with a new connection to the server. If the server is down, it closes the client's
// connection.
func (p *proxy) connect(client int, to netip.AddrPort) error {
	server, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		_ = unix.Close(client)
		return err
	}
	if unix.Connect(server, &unix.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()}) != nil {
		_, _ = unix.Close(client), unix.Close(server)
		return nil
	}
	pair := [2]*socket{{fd: client}, {fd: server}}
	for i, from := range pair {
		if err := p.serve(from, func(data []byte) {
			p.queue = append(p.queue, packet{time.Now().Add(p.delay), from, pair[1-i], bytes.Clone(data)})
		}); err != nil {
			return err
		}
	}
	return nil
}

// deliverDuePackets sends the packets that are due, and sets the timer for the next.
func (p *proxy) deliverDuePackets() error {
	for ; len(p.queue) > 0; p.queue = p.queue[1:] {
		next := p.queue[0]
		switch wait := time.Until(next.due); {
		case wait > 0 && next.due.Equal(p.armed):
			return nil
		case wait > 0:
			p.armed = next.due
			return unix.TimerfdSettime(p.timer, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}, nil)
		case next.data == nil:
			p.closeSocket(next.from)
			p.closeSocket(next.to)
		case next.to.fd >= 0:
			next.to.unsent = append(next.to.unsent, next.data...)
			next.to.flush()
		}
	}
	return nil
}
