package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/resp"
)

// ErrStopped is returned by Serve when the Server was stopped before.
var ErrStopped = errors.New("transport: the server has been stopped")

// Server serves connections on goroutines and event loops. All methods are safe for concurrent use.
//
// Each call of Serve, each event loop and each connection outside a loop has a goroutine. One more goroutine
// triggers the loops' idle sweeps, and short-lived ones close rejected connections. Shutdown stops them all and
// waits.
type Server struct {
	o       Options
	loops   eventLoops
	permits fairSemaphore
	done    chan struct{}  // closed when Shutdown begins
	wg      sync.WaitGroup // counts goroutines and open connections

	// Constant, except in tests.
	writeTimeout         time.Duration
	maxInput, maxReplies int64
	initialRounds        int // round trips before a new connection may move to an event loop
	minBackoff           int // minimum round trips before a connection may return to an event loop

	maxClients  atomic.Int64
	idleTimeout atomic.Int64 // ns

	draining    atomic.Bool           // set with mu held, before done is closed
	failure     atomic.Pointer[error] // error of the first event loop that failed; set with mu held
	held        atomic.Int64          // bytes of large input buffers
	heldReplies atomic.Int64          // bytes of large output buffers
	flushing    atomic.Int64          // with Options.FlushWaits, the number of connections with a batch in Flush or pending on an event loop
	rejecting   atomic.Int64          // number of rejected connections that are being closed

	rejected, acceptErrors, protocolErrors, panics atomic.Uint64
	idleClosed, slowClosed                         atomic.Uint64
	tlsClosed, httpClosed, tlsFailed               atomic.Uint64
	tlsClosedLogged, tlsFailedLogged, httpLogged   atomic.Int64 // when each message was last logged, unix ns

	disconnects resp.DisconnectCounter

	mu           sync.Mutex // protects the fields below; never held while anything waits
	lastID       uint64
	suspension   *suspension // nil unless the Server is suspended
	conns        map[uint64]*conn
	listeners    map[net.Listener]struct{}
	closedTotals trafficTotals // traffic of closed connections
}

// New returns a Server that serves nothing yet.
func New(o Options) *Server {
	if o.Limits == (resp.Limits{}) {
		o.Limits = resp.DefaultLimits()
	}
	if o.MaxClients == 0 {
		o.MaxClients = 10_000
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	held := min(maxHeld, memlimit.Limit()/heldShare)
	s := &Server{
		o:             o,
		done:          make(chan struct{}),
		writeTimeout:  writeTimeout,
		maxInput:      held,
		maxReplies:    held,
		initialRounds: initialGoroutineRounds,
		minBackoff:    minBackoffRounds,
		conns:         make(map[uint64]*conn),
		listeners:     make(map[net.Listener]struct{}),
	}
	s.loops.s, s.permits.size = s, o.Turns
	s.maxClients.Store(int64(o.MaxClients))
	s.idleTimeout.Store(int64(o.IdleTimeout))
	return s
}

// The pause after a failed accept, doubled each time.
const (
	pauseMin = 5 * time.Millisecond
	pauseMax = time.Second
)

// Serve accepts connections until Shutdown, and then returns nil; the listener is closed by then. If an
// accept fails, it tries again after a pause, because file descriptors become free when clients leave.
//
// If an event loop fails, every Serve closes its listener and returns that error. Goroutines serve the loop's
// connections until Shutdown.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.draining.Load() {
		s.mu.Unlock()
		_ = l.Close()
		return ErrStopped
	}
	if failure := s.failure.Load(); failure != nil {
		s.mu.Unlock()
		_ = l.Close()
		return *failure
	}
	s.listeners[l] = struct{}{}
	s.wg.Add(1)
	s.mu.Unlock()
	defer s.wg.Done()
	var pause time.Duration
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			pause = 0
			s.admitConn(nc, l)
			continue
		case s.failure.Load() != nil:
			return *s.failure.Load()
		case s.draining.Load():
			return nil
		case errors.Is(err, net.ErrClosed):
			s.mu.Lock()
			delete(s.listeners, l)
			s.mu.Unlock()
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		}
		s.acceptErrors.Add(1)
		pause = min(max(2*pause, pauseMin), pauseMax)
		s.o.Log.Warn("accepting a connection failed, trying again", "listener", l.Addr().String(), "error", err, "pause", pause)
		select {
		case <-time.After(pause):
		case <-s.done:
			return nil
		}
	}
}

// closeListeners ends every Serve. The caller holds mu.
func (s *Server) closeListeners() {
	for l := range s.listeners {
		_ = l.Close()
	}
	clear(s.listeners)
}

// admitConn starts a goroutine for a new connection, or rejects the connection. It must not block, because it runs
// in the accept loop.
func (s *Server) admitConn(nc net.Conn, l net.Listener) {
	var records *recordReader
	if _, ok := nc.(*tls.Conn); !ok {
		nc = s.newSocket(nc)
	} else if sock, ok := socketOf(nc); ok {
		sock.writeTimeout = s.writeTimeout
		records = sock.records
	}
	rejection, cause := "", resp.CauseProtectedMode
	if s.o.Admit != nil {
		rejection = s.o.Admit(nc)
	}
	s.mu.Lock()
	if s.draining.Load() || s.suspension != nil {
		s.mu.Unlock()
		_ = nc.Close()
		return
	}
	s.wg.Add(1)
	if maxClients := s.maxClients.Load(); rejection == "" && maxClients >= 0 && int64(len(s.conns)) >= maxClients {
		rejection, cause = "ERR max number of clients reached", resp.CauseMaxClients
	}
	if rejection != "" {
		s.rejected.Add(1)
		s.mu.Unlock()
		s.disconnects.Report(s.o.Log, cause, "client", nc.RemoteAddr())
		s.rejectConn(nc, rejection)
		return
	}
	s.lastID++
	c := &conn{s: s, nc: nc, records: records, roundsLeft: s.initialRounds}
	c.info = ConnInfo{ID: s.lastID, Remote: nc.RemoteAddr(), Local: nc.LocalAddr(), Listener: l}
	_, c.info.Unix = c.info.Local.(*net.UnixAddr)
	_, c.info.TLS = nc.(*tls.Conn)
	s.conns[c.info.ID] = c
	s.mu.Unlock()
	go c.serve()
}

// SetMaxClients sets the maximum number of open connections; a negative n means no limit. Existing connections are
// not closed.
func (s *Server) SetMaxClients(n int) { s.maxClients.Store(int64(n)) }

// SetIdleTimeout sets how long a connection may be idle; 0 disables the timeout.
func (s *Server) SetIdleTimeout(d time.Duration) {
	s.idleTimeout.Store(int64(d))
	for _, c := range s.openConns() {
		c.interruptRead()
	}
}

// Kill closes the connection with the given ID, and reports whether it existed.
func (s *Server) Kill(id uint64) bool {
	c := s.connByID(id)
	if c != nil {
		c.kill()
	}
	return c != nil
}

// Wake makes the connection with the given ID call Session.Messages, and reports whether the connection exists.
func (s *Server) Wake(id uint64) bool {
	c := s.connByID(id)
	if c != nil {
		c.interruptRead()
	}
	return c != nil
}

// connByID returns the connection with that ID, or nil.
func (s *Server) connByID(id uint64) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conns[id]
}

func (s *Server) openConns() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]*conn, 0, len(s.conns))
	for _, c := range s.conns {
		list = append(list, c)
	}
	return list
}

// connWithMostUnsentBytes returns the connection other than c with the largest heldReplies, or c if no other
// connection holds any.
func (s *Server) connWithMostUnsentBytes(c *conn) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	largest := c
	for _, o := range s.conns {
		if unsent := o.heldReplies.Load(); o != c && unsent > 0 && (largest == c || unsent > largest.heldReplies.Load()) {
			largest = o
		}
	}
	return largest
}

// removeConn removes a connection that has ended.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	delete(s.conns, c.info.ID)
	s.closedTotals.add(c) // under the same lock, so that Stats never goes backwards
	suspension := s.suspension
	s.mu.Unlock()
	if suspension != nil && suspension.keep == c.info.ID {
		suspension.abandoned()
	}
}

// graceAfterForce is how long Shutdown still waits for goroutines after it has closed their connections.
const graceAfterForce = time.Second

// Shutdown stops the Server gracefully. It closes the listeners, and each connection closes once it has replied to
// the commands that it has read. If ctx ends first, Shutdown closes the remaining connections and returns an error.
// On return, all of the Server's goroutines have exited, unless a Session.Flush is still blocked a second later;
// the error then gives the number of such connections. A second call waits like the first.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	if !s.draining.Load() {
		s.draining.Store(true)
		close(s.done)
	}
	s.closeListeners()
	s.mu.Unlock()
	for _, c := range s.openConns() {
		c.interruptRead()
	}
	s.loops.drain()
	finished := make(chan struct{})
	go func() {
		s.wg.Wait()
		s.loops.stop()
		close(finished)
	}()
	select {
	case <-finished:
		return nil
	case <-ctx.Done():
	}
	left := s.openConns()
	for _, c := range left {
		c.kill()
	}
	select {
	case <-finished:
		return fmt.Errorf("transport: shutdown closed %d connections before their commands finished: %w", len(left), ctx.Err())
	case <-time.After(graceAfterForce):
		return fmt.Errorf("transport: %d connections are still blocked in a command after a forced shutdown: %w", len(s.openConns()), ctx.Err())
	}
}
