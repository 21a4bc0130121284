package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"syscall"
	"time"
)

// generator is one run. Its own poller lets one thread serve all connections;
// Go's would wake a goroutine for each reply, which costs more than the server's
// work.
type generator struct {
	Config
	trailer      pipeline // empty if there is none
	denial       string   // Config.Denial in decimal
	epoll        int
	conns        []*conn
	next         int64     // key, when each is asked for once
	end          time.Time // when keys are random
	random       *rand.Rand
	lastActivity time.Time // last from the server
	events       [128]syscall.EpollEvent
	result       Result

	eventEnd chan time.Time // when Config.During has returned
}

// edgeTriggered is EPOLLET, which package syscall has as a negative number.
const edgeTriggered = 1 << 31

type conn struct {
	fd      int
	out     *pipeline
	unsent  []byte // of out
	in      []byte
	filled  int       // bytes of in
	waiting int       // replies still to come
	due     time.Time // of its pipeline
}

func run(ctx context.Context, c Config) (*Result, error) {
	epoll, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("poll connections: %w", err)
	}
	if c.Rate <= 0 {
		c.Seed = rand.Uint64() // so that loads which run side by side ask for different keys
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
	for range c.Conns {
		if err := g.connect(); err != nil {
			return nil, fmt.Errorf("connect to %s: %w", c.Addr, err)
		}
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

func (g *generator) connect() error {
	addr, err := net.ResolveTCPAddr("tcp4", g.Addr)
	if err != nil {
		return err
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	g.conns = append(g.conns, &conn{fd: fd, out: encodePipeline(g.Command, g.Pipeline), in: make([]byte, maxReply)})
	if err := syscall.Connect(fd, &syscall.SockaddrInet4{Port: addr.Port, Addr: [4]byte(addr.IP.To4())}); err != nil {
		return err
	}
	// Edge-triggered, so that nothing has to be changed when a socket is full.
	event := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLOUT | edgeTriggered, Fd: int32(len(g.conns) - 1)}
	return errors.Join(
		syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1),
		syscall.SetNonblock(fd, true),
		syscall.EpollCtl(g.epoll, syscall.EPOLL_CTL_ADD, fd, &event),
	)
}

// runClosedLoop sends and receives until all that was to be sent is answered.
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

// poll waits for events, and passes each connection whose pipeline is answered to done.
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
			continue // it has nothing more to send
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

// sendNextPipeline begins the next pipeline of a connection; false if there is none.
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
	// Only a connection's last pipeline can be short, so the trailer overwrites no request that is still needed.
	c.out.bytes = append(c.out.bytes[:c.waiting*c.out.size], g.trailer.bytes...)
	c.unsent, c.due = c.out.bytes, due
	return true, c.flush()
}

// flush sends what the socket takes.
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

// flushAndReadReplies sends and receives what is possible now; true when the pipeline is
// answered.
func (g *generator) flushAndReadReplies(c *conn) (bool, error) {
	if err := c.flush(); err != nil {
		return false, err
	}
	for {
		buf := c.in[c.filled:]
		n, err := syscall.Read(c.fd, buf)
		switch {
		case err == syscall.EAGAIN:
			return false, nil
		case err != nil:
			return false, fmt.Errorf("receive: %w", err)
		case n == 0:
			return false, errClosed
		}
		c.filled += n
		if err := g.consumeReplies(c); err != nil || c.waiting == 0 {
			return err == nil, err
		}
		if n < len(buf) {
			return false, nil // no more is there
		}
	}
}

// consumeReplies counts the replies that are complete and keeps the rest.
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
		return errInvalidReply // more than was asked for
	case c.filled == len(c.in):
		return errTooLong
	}
	return nil
}
