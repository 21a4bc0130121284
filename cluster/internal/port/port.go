// Package port connects the nodes of a cluster through one port. It has connections for Raft's transport, and
// calls: a request and its reply. Every connection begins with a handshake that names the cluster, the caller
// and the node that it wants to reach. So a replaced node, or one of another cluster, is refused before it
// can do harm. With TLS, both sides need certificates. Without TLS, nothing else protects the port.
//
// Only package cluster uses it. The port does not know what calls are about, and sends none twice. An error
// says whether the other node may have received the call.
package port

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	helloTimeout    = 2 * time.Second // for TLS and the handshake of an incoming connection
	dialTimeout     = 2 * time.Second // for connecting, TLS and the handshake
	maxUnidentified = 256             // incoming connections that have not finished the handshake
	acceptPause     = 100 * time.Millisecond
	logInterval     = 10 * time.Second // between two log lines about the same thing
)

// Options of a Port. All but TLS, Lost, Misdirected, Single and Dial are required.
type Options struct {
	Listener  net.Listener // the Port closes it
	Advertise string       // host:port at which other nodes reach this one

	// ServerTLS and ClientTLS are both set or both nil. They say which certificates are
	// required. Without a ServerName a certificate must show the host that was dialed.
	ServerTLS, ClientTLS *tls.Config
	GetClientTLS         func() *tls.Config // if set, replaces ClientTLS at each dial

	// Self is asked at each handshake and must be quick. The cluster may change once,
	// from none, before AcceptRaft is called.
	Self func() Identity

	// Serve answers the calls of other nodes. It gets those of one connection one after
	// the other, in the order they were sent, so it must not wait. It may keep payload. It
	// calls reply once, at any time and from any goroutine; reply copies its argument.
	Serve func(kind uint8, payload []byte, reply func(payload []byte))

	// Lost is told when a connection for calls to a node has ended or could not be made. It must not wait.
	Lost func(id string)

	// Misdirected is told the address that a caller advertises, if it has meant another node or cluster. It must not wait.
	Misdirected func(addr string)

	// Single makes this the port of a single server, which lets nobody in and needs no Serve. A caller without a cluster
	// gets no answer: new nodes and stint resize take a closed connection for a single server.
	Single bool

	Version1 Version1

	MaxFrame int // bytes of a call or a reply; the same on all nodes
	Log      *slog.Logger

	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // nil: that of the operating system
}

// Port is an open port. It is also the stream layer of Raft's transport, which closes it.
//
// Its goroutines: one accepts; each connection that comes in has one until the handshake is
// done and then, if it is for calls, two; each connection for calls that goes out has two.
// A dial of a name has one, and so has the check of a hint. Close ends them and waits.
type Port struct {
	o       Options
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	streams chan net.Conn // for Raft, from other nodes
	hints   hintTable

	mu           sync.Mutex // a link's mutex may be locked under it
	raft         bool       // connections for Raft are accepted
	draining     bool
	callers      map[*sendQueue]chan struct{} // incoming connections for calls; closed at their end
	conns        map[*conn]struct{}
	unidentified []*conn // of conns, those before their handshake, oldest first
	links        map[target]*link
	logged       map[string]time.Time // when something was last logged
}

var _ raft.StreamLayer = (*Port)(nil)

// Open opens a port, for calls only until AcceptRaft.
func Open(o Options) *Port {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	p := &Port{o: o, streams: make(chan net.Conn), conns: map[*conn]struct{}{}, links: map[target]*link{}, logged: map[string]time.Time{}}
	p.callers = map[*sendQueue]chan struct{}{}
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

// logRateLimited logs something that may happen many times a second. Lines with the same key are about the same
// thing.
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
