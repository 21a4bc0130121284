// Package port multiplexes the traffic between nodes over one TCP port: streams for Raft's transport, and
// request/reply RPCs ("calls"). Every connection begins with a handshake that names the cluster, the caller and the
// intended receiver, so a replaced node or a node of another cluster is rejected before it can do harm. TLS is
// mutual. Without TLS, the port has no authentication.
//
// Only package cluster and its internal packages use this package. Payloads are opaque, and each call is sent at
// most once. An error tells whether the peer may have received the call.
package port

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

const (
	helloTimeout    = 2 * time.Second // for TLS and the handshake of an incoming connection
	dialTimeout     = 2 * time.Second // for connecting, TLS and the handshake
	maxUnidentified = 256             // maximum incoming connections with a pending handshake
	acceptPause     = 100 * time.Millisecond
	logInterval     = 10 * time.Second // minimum time between log lines with the same key
)

// Options configures a Port. A cluster node must set all fields except the TLS settings, Lost, Misdirected, Single,
// StreamHeartbeat, Bugs and Dial.
type Options struct {
	Listener  net.Listener // the Port closes it
	Advertise string       // host:port at which other nodes reach this one

	// ServerTLS and ClientTLS secure incoming and outgoing connections. A cluster node must set both or neither. If
	// ClientTLS has no ServerName, the peer's certificate is verified against the dialed host.
	ServerTLS, ClientTLS *tls.Config
	GetClientTLS         func() *tls.Config // if set, replaces ClientTLS at each dial

	// Self returns this node's identity. It is called for each handshake and must return quickly. The cluster ID
	// may change only before AcceptRaft is called, as when the node joins or recovers a cluster.
	Self func() Identity

	// Serve handles incoming calls. Calls on one connection are delivered sequentially and in order, so Serve must
	// not block. It may retain payload. It must call reply exactly once, at any time and from any goroutine. reply
	// copies its argument.
	Serve func(kind uint8, payload []byte, reply func(payload []byte))

	// Lost is called when an outgoing RPC connection closes or cannot be established, except for Foreign calls. It
	// must not block.
	Lost func(id string)

	// Misdirected is called with the advertised address of a caller that expected a different node or cluster. It
	// must not block.
	Misdirected func(addr string)

	// Single marks the port of a single server, which rejects all connections and needs no Serve. A caller without
	// a cluster ID is disconnected without a reply, which is how new nodes and stint resize recognize a single
	// server.
	Single bool

	ProbeKind uint8 // the kind of the call that Probe sends

	// StreamHeartbeat is the interval of heartbeats while a Raft request arrives or is handled. The default and the
	// maximum is maxStreamHeartbeat.
	StreamHeartbeat time.Duration

	Bugs seeded.Switch

	MaxFrame int // maximum payload of a call or reply, in bytes; must be the same on all nodes
	Log      *slog.Logger

	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // if nil, a net.Dialer is used
}

// Port is a node's open Raft port. It also implements raft.StreamLayer, and is closed by Raft's transport.
//
// A Port runs one goroutine to accept connections, one per incoming handshake, two per RPC connection in either
// direction, one per Raft stream, one per hostname dial, and one per hint verification. Close stops them all and
// waits for them.
type Port struct {
	o       Options
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	streams chan net.Conn // incoming Raft connections, returned by Accept
	hints   hintTable

	streamProgress atomic.Uint64

	mu           sync.Mutex // acquired before link.mu
	raft         bool       // connections for Raft are accepted
	draining     bool
	callers      map[*sendQueue]chan struct{} // incoming RPC connections; each channel is closed when its connection ends
	conns        map[*conn]struct{}
	unidentified []*conn // incoming connections with a pending handshake, oldest first
	links        map[target]*link
	openStreams  map[string]int       // outgoing Raft streams, by the peer's ID
	logged       map[string]time.Time // when each logRateLimited key was last logged
}

var _ raft.StreamLayer = (*Port)(nil)

// Open starts accepting RPC connections. Raft connections are rejected until AcceptRaft is called.
func Open(o Options) *Port {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.StreamHeartbeat <= 0 || o.StreamHeartbeat > maxStreamHeartbeat {
		o.StreamHeartbeat = maxStreamHeartbeat
	}
	p := &Port{o: o, streams: make(chan net.Conn), conns: map[*conn]struct{}{}, links: map[target]*link{}, logged: map[string]time.Time{}}
	p.callers = map[*sendQueue]chan struct{}{}
	p.openStreams = map[string]int{}
	p.hints = hintTable{known: map[string]knownHint{}, checks: map[Hint]context.CancelFunc{}, changed: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.wg.Go(p.acceptLoop)
	return p
}

// Close closes the listener and all connections. When it returns, every call has ended, Serve is not running,
// and no goroutine is left. Later replies are dropped.
func (p *Port) Close() error {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	err := p.o.Listener.Close()
	p.closeConns()
	p.wg.Wait()
	return err
}

func (p *Port) closeConns() {
	p.mu.Lock()
	conns := make([]*conn, 0, len(p.conns))
	for c := range p.conns {
		conns = append(conns, c)
	}
	p.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
}

// logRateLimited logs a message at most once per logInterval for each key.
func (p *Port) logRateLimited(level slog.Level, key, message string, args ...any) {
	p.mu.Lock()
	last, ok := p.logged[key]
	silent := ok && time.Since(last) < logInterval
	if !silent {
		if len(p.logged) >= 1000 {
			clear(p.logged)
		}
		p.logged[key] = time.Now()
	}
	p.mu.Unlock()
	if !silent {
		p.o.Log.Log(p.ctx, level, message, args...)
	}
}

var errClosed = errors.New("the Raft port is closed")
