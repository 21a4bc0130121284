package load

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime/debug"
	"strconv"
	"syscall"
	"time"
)

// generator holds the state of one run. It uses epoll directly, so that one thread serves all connections. Go's
// netpoller would wake a goroutine for each reply, which costs more than the server's work.
type generator struct {
	Config
	trailer      pipeline // Config.Trailer, encoded; empty if there is none
	denial       string   // Config.Denial in decimal
	epoll        int
	conns        []*conn
	next         int64     // next key number, if Duration is 0
	end          time.Time // when to stop sending, if Duration is not 0
	random       *rand.Rand
	lastActivity time.Time // time of the last socket event, for the reply timeout
	events       [128]syscall.EpollEvent
	result       Result

	eventEnd chan time.Time // receives the time at which Config.During returned
}

// edgeTriggered is EPOLLET, which package syscall defines as a negative number.
const edgeTriggered = 1 << 31

// maxStalledHandshakes is how many connections of a run may be replaced after HandshakeTimeout.
const maxStalledHandshakes = 20

type conn struct {
	fd      int
	out     *pipeline
	unsent  []byte // the part of out, or of ciphertext, that is not written yet
	in      []byte
	filled  int       // number of valid bytes in the input buffer
	waiting int       // replies still to come
	due     time.Time // scheduled time of the pipeline in flight

	tls        *tls.Conn // nil for plaintext
	ciphertext []byte
}

func run(ctx context.Context, c Config) (*Result, error) {
	epoll, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("poll connections: %w", err)
	}
	if c.Rate <= 0 {
		c.Seed = rand.Uint64() // so that concurrent loads request different keys
	}
	g := &generator{Config: c, denial: strconv.Itoa(c.Denial), epoll: epoll, random: rand.New(rand.NewPCG(c.Seed, 0))}
	if c.Trailer != "" {
		g.trailer = *encodePipeline(c.Trailer, 1)
	}
	defer func() {
		for _, c := range g.conns {
			_ = syscall.Close(c.fd)
		}
		_ = syscall.Close(epoll)
	}()
	if err := g.connectAll(ctx); err != nil {
		return nil, fmt.Errorf("connect to %s, with %d connections open: %w", g.nextAddr(), len(g.conns), err)
	}
	if c.PauseGC {
		gcPercent := debug.SetGCPercent(-1)
		defer debug.SetGCPercent(gcPercent)
	}
	loop := g.runClosedLoop
	if c.Rate > 0 {
		if err := g.warmUpConnections(ctx); err != nil {
			return &g.result, err
		}
		loop = g.runOpenLoop
		if c.During != nil {
			loop = g.runOpenLoopDuringEvent
		}
	}
	start := time.Now()
	g.end = start.Add(c.Duration)
	err = loop(ctx, start)
	g.result.Elapsed = time.Since(start)
	return &g.result, err
}

func (g *generator) connectAll(ctx context.Context) error {
	for stalled := 0; len(g.conns) < g.Conns; {
		err := g.connect()
		if errors.Is(err, syscall.EAGAIN) && stalled < maxStalledHandshakes && ctx.Err() == nil {
			stalled++
		} else if err != nil {
			return err
		}
	}
	return nil
}

// nextAddr returns the address for the next connection.
func (g *generator) nextAddr() string {
	if node := len(g.conns) % (1 + len(g.MoreAddrs)); node > 0 {
		return g.MoreAddrs[node-1]
	}
	return g.Addr
}

func (g *generator) connect() error {
	addr, err := net.ResolveTCPAddr("tcp4", g.nextAddr())
	if err != nil {
		return err
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	c := &conn{fd: fd, out: encodePipeline(g.Command, g.Pipeline), in: make([]byte, maxReply)}
	if err := g.setUpConnection(c, addr); err != nil {
		_ = syscall.Close(fd)
		return err
	}
	g.conns = append(g.conns, c)
	return nil
}

// setUpConnection connects c, logs in, and registers c with epoll as the next entry of g.conns.
func (g *generator) setUpConnection(c *conn, addr *net.TCPAddr) error {
	if err := syscall.Connect(c.fd, &syscall.SockaddrInet4{Port: addr.Port, Addr: [4]byte(addr.IP.To4())}); err != nil {
		return err
	}
	if err := syscall.SetsockoptInt(c.fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1); err != nil {
		return err
	}
	if g.TLS != nil {
		if err := c.startTLS(g.TLS); err != nil {
			return err
		}
	}
	if g.Password != "" {
		if err := c.authenticate(g.Password); err != nil {
			return err
		}
	}
	// Edge-triggered, so that the epoll registration need not change when the send buffer fills up.
	event := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLOUT | edgeTriggered, Fd: int32(len(g.conns))}
	return errors.Join(
		syscall.SetNonblock(c.fd, true),
		syscall.EpollCtl(g.epoll, syscall.EPOLL_CTL_ADD, c.fd, &event),
	)
}

// runClosedLoop sends each connection's next pipeline as soon as the previous one completes. It returns when the
// last request has its reply.
func (g *generator) runClosedLoop(ctx context.Context, start time.Time) error {
	busy := len(g.conns)
	again := func(c *conn, now time.Time) error {
		sent, err := g.sendNextPipeline(c, now)
		if !sent {
			busy--
		}
		return err
	}
	for _, c := range g.conns {
		if err := again(c, start); err != nil {
			return err
		}
	}
	for g.lastActivity = start; busy > 0; {
		if err := g.poll(ctx, again); err != nil {
			return err
		}
	}
	return nil
}

// poll waits for events, and calls done for each connection that has received all replies to its pipeline.
func (g *generator) poll(ctx context.Context, done func(*conn, time.Time) error) error {
	n, err := syscall.EpollWait(g.epoll, g.events[:], 100)
	if err != nil && err != syscall.EINTR {
		return fmt.Errorf("poll connections: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	woken := time.Now()
	for _, e := range g.events[:max(n, 0)] {
		if e.Fd == timerEvent {
			continue
		}
		g.lastActivity = woken
		c := g.conns[e.Fd]
		if c.waiting == 0 {
			continue // the connection has no request in flight
		}
		answered, err := g.flushAndReadReplies(c)
		if err != nil {
			return err
		}
		if !answered {
			continue
		}
		now := time.Now()
		g.result.latencies = append(g.result.latencies, now.Sub(c.due))
		if err := done(c, now); err != nil {
			return err
		}
	}
	if woken.Sub(g.lastActivity) > 10*time.Second {
		return errTimeout
	}
	return nil
}

// sendNextPipeline starts sending the connection's next pipeline. It returns false if there is nothing left to
// send.
func (g *generator) sendNextPipeline(c *conn, due time.Time) (bool, error) {
	switch {
	case g.Duration == 0:
		c.waiting = int(min(int64(g.Pipeline), g.Keys-g.next))
	case due.Before(g.end):
		c.waiting = g.Pipeline
	}
	for i := range c.waiting {
		key := g.next
		if g.Duration == 0 {
			g.next++
		} else {
			key = g.random.Int64N(g.Keys)
		}
		if g.Numbers != nil {
			key = g.Numbers[key]
		}
		c.out.setKey(i, key)
	}
	if c.waiting == 0 {
		return false, nil
	}
	// If the pipeline is partial, the trailer overwrites the unused encoded requests. That is safe, because only a
	// connection's last pipeline can be partial.
	c.out.bytes = append(c.out.bytes[:c.waiting*c.out.size], g.trailer.bytes...)
	c.due = due
	return true, c.send(c.out.bytes)
}

// send starts writing requests. Later calls of flush write the rest.
func (c *conn) send(requests []byte) error {
	if c.tls != nil {
		_, err := c.tls.Write(requests)
		return err
	}
	c.unsent = requests
	return c.flush()
}

// receive reads plaintext. It returns EAGAIN if none has arrived.
func (c *conn) receive(buf []byte) (int, error) {
	if c.tls != nil {
		return c.tls.Read(buf)
	}
	return c.readSocket(buf)
}

func (c *conn) readSocket(buf []byte) (int, error) {
	for {
		n, err := syscall.Read(c.fd, buf)
		if n == 0 {
			return 0, io.EOF
		}
		if err != syscall.EINTR {
			return max(n, 0), err
		}
	}
}

// flush writes as much of c.unsent as possible without blocking.
func (c *conn) flush() error {
	for len(c.unsent) > 0 {
		n, err := syscall.Write(c.fd, c.unsent)
		if err == syscall.EAGAIN {
			return nil
		}
		if err != nil {
			return fmt.Errorf("send: %w", err)
		}
		c.unsent = c.unsent[n:]
	}
	return nil
}

// flushAndReadReplies writes and reads without blocking. It reports whether all replies to the pipeline have
// arrived.
func (g *generator) flushAndReadReplies(c *conn) (bool, error) {
	if err := c.flush(); err != nil {
		return false, err
	}
	for {
		buf := c.in[c.filled:]
		n, err := c.receive(buf)
		switch {
		case n > 0: // crypto/tls may return an error with the last data, and then repeats the error
		case err == io.EOF:
			return false, errClosed
		case err == syscall.EAGAIN:
			return false, nil
		case err != nil:
			return false, fmt.Errorf("receive: %w", err)
		}
		c.filled += n
		if err := g.consumeReplies(c); err != nil || c.waiting == 0 {
			return err == nil, err
		}
		if n < len(buf) && c.tls == nil {
			return false, nil // a short read has drained the socket, but crypto/tls returns one record at a time
		}
	}
}

// consumeReplies counts the complete replies in c.in, and keeps any partial reply for the next read.
func (g *generator) consumeReplies(c *conn) error {
	from := 0
	for c.waiting > 0 {
		commands := c.out.commands
		if c.waiting == 1 {
			commands += g.trailer.commands
		}
		size, denied, err := scanReply(c.in[from:c.filled], commands, g.denial)
		if err != nil {
			return err
		}
		if size == 0 {
			break
		}
		from += size
		c.waiting--
		g.result.Requests++
		if denied {
			g.result.Refused++
		}
	}
	c.filled = copy(c.in, c.in[from:c.filled])
	switch {
	case c.waiting == 0 && c.filled > 0:
		return errInvalidReply // extra bytes after the last expected reply
	case c.filled == len(c.in):
		return errTooLong
	}
	return nil
}
