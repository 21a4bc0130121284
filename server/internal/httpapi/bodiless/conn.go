package bodiless

import (
	"context"
	"net"
	"net/http"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// The states of a connection. As in net/http, a request counts from the end of its head.
const (
	stateNew     int32 = iota // before the first request
	stateIdle                 // between requests
	stateActive               // a request is in flight
	stateClaimed              // another goroutine closes the connection, so no request may start
)

// conn is a connection on the fast path.
type conn struct {
	net.Conn
	server *Server
	state  atomic.Int32

	in  headReader
	out response

	renewedAt     int64 // the Unix second in which the deadlines and the date were last renewed
	writeDeadline time.Time
}

func newConn(s *Server, accepted net.Conn) *conn {
	c := &conn{Conn: accepted, server: s}
	c.in.init(accepted, s.http)
	c.out.header = http.Header{}
	return c
}

// claimIfIdle reports whether the caller may close c to make room. A new connection keeps its time to send a request.
func (c *conn) claimIfIdle() bool {
	return c.state.CompareAndSwap(stateIdle, stateClaimed)
}

// claimUnlessActive reports whether the caller may close c without aborting a request.
func (c *conn) claimUnlessActive() bool {
	return c.state.CompareAndSwap(stateNew, stateClaimed) || c.claimIfIdle()
}

// serve runs until c is closed or handed over. As in net/http, a panic ends only its connection.
func (c *conn) serve(ctx context.Context) {
	handedOver := false
	defer func() {
		v := recover()
		if v != nil && v != http.ErrAbortHandler && c.server.http.ErrorLog != nil {
			c.server.http.ErrorLog.Printf("http: panic serving %v: %v\n%s", c.RemoteAddr(), v, debug.Stack())
		}
		if !handedOver {
			_ = c.Close()
		}
		c.server.removeConn(c)
	}()
	if c.serveRequests(ctx) {
		handedOver = handOver(c.server.http, c.in.rewind())
	}
}

// serveRequests returns true at a request that needs net/http, and false if c must be closed.
func (c *conn) serveRequests(ctx context.Context) (needsHandover bool) {
	remote := c.RemoteAddr().String()
	_ = c.SetReadDeadline(time.Now().Add(c.server.http.ReadTimeout))
	for waiting := stateNew; c.in.awaitRequest(); waiting = stateIdle {
		r := c.in.readRequest()
		if !c.state.CompareAndSwap(waiting, stateActive) {
			return false
		}
		if r == nil || !c.server.serves(r.RequestURI) {
			return true
		}
		r.RemoteAddr = remote
		if ctx != context.Background() {
			r = r.WithContext(ctx)
		}
		if !c.respond(r) {
			return false
		}
		// Shutdown sets stopping before it looks at the states, so one of the two closes the connection.
		c.state.Store(stateIdle)
		if c.server.stopping.Load() {
			return false
		}
	}
	return false
}

// respond calls the handler and sends the response. It returns false if c must be closed.
func (c *conn) respond(r *http.Request) (keepAlive bool) {
	c.renewDeadlines()
	c.server.http.Handler.ServeHTTP(&c.out, r)
	message, keepAlive := c.out.finish(r.Method, !r.Close && !c.server.stopping.Load())
	_ = c.SetWriteDeadline(c.writeDeadline)
	_, err := c.Write(message)
	_ = c.SetWriteDeadline(time.Time{}) // TLS also writes while it reads, to confirm a key update
	c.in.finishRequest(r.Method)
	return keepAlive && err == nil
}

// renewDeadlines advances the write deadline, the idle deadline and the date. To save two timer updates a request, it does
// so once a second, unless reading the head has changed the read deadline.
func (c *conn) renewDeadlines() {
	now := time.Now()
	if now.Unix() == c.renewedAt && c.in.deadline.IsZero() {
		return
	}
	c.renewedAt = now.Unix()
	c.out.date = now.UTC().AppendFormat(c.out.date[:0], http.TimeFormat)
	c.writeDeadline = now.Add(c.server.http.WriteTimeout)
	_ = c.SetReadDeadline(now.Add(c.server.http.IdleTimeout))
}
