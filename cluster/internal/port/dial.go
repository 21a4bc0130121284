package port

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"
)

// connect dials a node and does the handshake, by the deadline of ctx.
func (p *Port) connect(ctx context.Context, addr string, h hello) (*conn, error) {
	var d dialResult
	if hasHostname(addr) {
		d = p.dialHostname(ctx, addr, h)
	} else {
		d = p.dial(ctx, addr, addr, h)
	}
	if refused := new(RefusedError); errors.As(d.err, &refused) {
		p.logRateLimited(slog.LevelWarn, "refused by "+addr+refused.Text, "a peer rejected this node's handshake on the Raft port",
			"addr", addr, "meant", h.To, "why", refused.Text)
	}
	return d.conn, d.err
}

// dialResult is the outcome of one attempt to reach a node.
type dialResult struct {
	conn *conn
	ip   netip.Addr // the IP that was dialed, if known
	err  error
}

// dial connects to endpoint and performs the handshake. addr is the node's advertised address, against which its
// certificate is verified.
func (p *Port) dial(ctx context.Context, endpoint, addr string, h hello) (d dialResult) {
	socket, err := p.o.Dial(ctx, "tcp", endpoint)
	if err != nil {
		if op, ok := errors.AsType[*net.OpError](err); ok {
			d.ip = ipOf(op.Addr)
		}
		d.err = fmt.Errorf("connect to %s: %w", endpoint, err)
		return d
	}
	d.ip = ipOf(socket.RemoteAddr())
	c, err := p.trackConn(socket)
	if err != nil {
		d.err = err
		return d
	}
	stop := context.AfterFunc(ctx, func() { _ = socket.SetDeadline(time.Now()) })
	d.err = p.clientHandshake(ctx, c, addr, h)
	if !stop() && d.err == nil {
		d.err = fmt.Errorf("handshake with %s: %w", addr, ctx.Err())
	}
	if d.err != nil {
		_ = c.Close()
		return d
	}
	d.conn = c
	return d
}

const (
	headStart   = 50 * time.Millisecond  // how long a hostname is dialed alone before the hinted IP is dialed too
	hintTimeout = 500 * time.Millisecond // bounds connecting, TLS and the handshake at a hinted IP

	// staleFor is how long a node's DNS record is presumed stale after its hinted IP has connected first. It
	// matches the lifetime of DNS caches. During this time the hinted IP is dialed without the headStart delay.
	// That helps a new leader, which opens several connections in a row while requests wait.
	staleFor = 30 * time.Second
)

// fallbackError reports that dialing failed for both the hostname and the hinted IP. It unwraps to the hostname's
// error.
type fallbackError struct {
	name, hint error
}

func (e *fallbackError) Error() string { return fmt.Sprintf("%v; at its last IP: %v", e.name, e.hint) }
func (e *fallbackError) Unwrap() error { return e.name }

// dialHostname dials addr through DNS. If that fails or is slow, it also dials the hinted IP, and the first
// successful handshake wins. Either way, the certificate is verified against the hostname.
func (p *Port) dialHostname(ctx context.Context, addr string, h hello) dialResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var byName dialResult
	nameEnded := make(chan struct{})
	go func() {
		defer close(nameEnded)
		byName = p.dial(ctx, addr, addr, h)
		if byName.err == nil {
			cancel()
		}
	}()
	k, _ := p.hints.lookup(addr)
	stale := time.Since(k.won) < staleFor
	if !stale {
		select {
		case <-nameEnded:
		case <-time.After(headStart):
		}
	}
	byHint := p.dialHintedIPs(ctx, addr, h, nameEnded, &byName)
	cancel()
	<-nameEnded
	switch {
	case byName.err == nil:
		if byHint.conn != nil {
			_ = byHint.conn.Close()
		}
		return byName
	case byHint.reachedTarget():
		if !stale {
			p.hints.markDNSStale(addr)
		}
		return byHint
	case byHint.err != nil:
		byName.err = &fallbackError{name: byName.err, hint: byHint.err}
	}
	return byName
}

// dialHintedIPs dials the hinted IP of addr in parallel with the caller's dial of the hostname. It returns the
// result of its last attempt, if any.
//
// It stops when an attempt is conclusive, or when the hostname dial has finished and no hint is left to try. Until
// then it waits for new hints, because the node may connect from a new IP while the dial to its old IP hangs.
//
// byName is the result of the hostname dial, and may be read only after nameEnded is closed.
func (p *Port) dialHintedIPs(ctx context.Context, addr string, h hello, nameEnded <-chan struct{}, byName *dialResult) (last dialResult) {
	var tried time.Time // verification time of the last hint tried; only newer hints are tried next
	for ctx.Err() == nil {
		k, changed := p.hints.lookup(addr)
		// A probe also tries a failing hint, because the failure may show that the node is down.
		usable := k.verified.After(tried) && (h.To == "" || h.To == k.ID) && (!k.failing || h.probe)
		select {
		case <-nameEnded:
			if !usable || byName.ip == k.IP {
				return last
			}
		default:
		}
		if !usable {
			select {
			case <-changed:
			case <-nameEnded:
			}
			continue
		}
		pinned := h
		pinned.To = k.ID // require the hint's node ID, because the IP may have been reassigned to another node
		attempt, cancel := context.WithTimeout(ctx, hintTimeout)
		last = p.dial(attempt, k.endpoint(), addr, pinned)
		cancel()
		if last.reachedTarget() || ctx.Err() != nil {
			break
		}
		p.markHintFailing(k.Hint)
		if h.probe && isPeerDownError(last.err) {
			break
		}
		tried = k.verified
	}
	return last
}

// reachedTarget reports whether the intended node replied, even if it rejected the handshake.
func (d dialResult) reachedTarget() bool {
	refused, ok := errors.AsType[*RefusedError](d.err)
	return d.conn != nil || (ok && refused.Code != WrongReceiver)
}
