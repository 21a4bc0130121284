package transport

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleTimeoutClosesOnlyTheSilent(t *testing.T) {
	bubble(t, Options{IdleTimeout: time.Minute}, func(t *testing.T, s *Server, l *pipes) {
		silent, busy := l.dial(t), l.dial(t)
		silent.ping()
		for range 10 {
			busy.ping()
			pass(58 * time.Second / 10)
		}
		if gone(silent) {
			t.Fatal("closed before its time")
		}
		for range 10 {
			busy.ping()
			pass(time.Second)
		}
		if !gone(silent) {
			t.Error("silent for longer than the limit, and not closed")
		}
		if gone(busy) {
			t.Error("a busy connection is closed")
		}
		if got := s.Stats().IdleClosed; got != 1 {
			t.Errorf("%d closed as idle, want 1", got)
		}
	})
}

// Shrinking its buffers wakes a connection; that must not count as a sign of
// life, or it would never be idle for longer than that takes.
func TestIdleTimeoutCanBeSwitchedWhileRunning(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		c := l.dial(t)
		c.ping()
		pass(24 * time.Hour)
		if gone(c) {
			t.Fatal("closed without an idle time-out")
		}
		s.SetIdleTimeout(25 * time.Hour)
		pass(30 * time.Minute)
		if gone(c) {
			t.Fatal("closed before its time")
		}
		pass(time.Hour)
		if !gone(c) {
			t.Error("silent for longer than the limit, and not closed")
		}
	})
}

func TestASessionThatThinksIsNotIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hold := make(chan struct{})
		s := newServer(t, Options{IdleTimeout: time.Minute, NewSession: func(ConnInfo) Session {
			return &toy{open: true, hold: hold}
		}})
		l := newPipes()
		go s.Serve(l)
		c := l.dial(t)
		c.send("WAIT\r\n")
		pass(time.Hour)
		close(hold)
		c.want("+OK\r\n")
	})
}

func TestHalfACommandAndSilence(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		small, large, steady, drip := l.dial(t), l.dial(t), l.dial(t), l.dial(t)
		small.send("*2\r\n$4\r\nECHO\r\n$100000\r\nab")
		const size, first, piece, times = 1_000_000, 50_000, 2_500, 100
		start := "*2\r\n$4\r\nECHO\r\n$1000000\r\n" + strings.Repeat("x", first)
		large.send(start)
		steady.send(start)
		drip.send(start)
		other := l.dial(t)
		dripping := 0
		for i := range times {
			other.ping()
			steady.send(strings.Repeat("x", piece))
			if _, err := drip.Conn.Write([]byte("x")); err == nil {
				dripping = i + 1
			}
			pass(time.Second)
		}
		if !gone(large) {
			t.Error("a large part of a command and then silence: not closed")
		}
		if gone(small) {
			t.Error("a small part costs nothing, and its connection is closed")
		}
		if gone(steady) {
			t.Error("a slow sender is closed while it sends")
		}
		if dripping < 29 || dripping > 33 {
			t.Errorf("who sends a byte now and then is closed after %d s, want 30", dripping)
		}
		small.send(strings.Repeat("x", 99_998) + "\r\n")
		small.want("$100000\r\nab" + strings.Repeat("x", 99_998) + "\r\n")
		steady.send(strings.Repeat("x", size-first-times*piece) + "\r\n")
		steady.want("$1000000\r\n" + strings.Repeat("x", size) + "\r\n")
		if got := s.Stats().IdleClosed; got != 2 {
			t.Errorf("%d closed, want 2", got)
		}
	})
}

// Commands that end are not one that stands still, even if there is half of
// one whenever the watch looks.
func TestLargeCommandsThatComeSlowlyAreServed(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		c := l.dial(t)
		half := strings.Repeat("x", 5000)
		c.send("*2\r\n$4\r\nECHO\r\n$10000\r\n" + half)
		for range 8 {
			pass(25 * time.Second)
			go c.send(half + "\r\n*2\r\n$4\r\nECHO\r\n$10000\r\n" + half)
			c.want("$10000\r\n" + half + half + "\r\n")
		}
	})
}

func TestASilentConnectionKeepsLittle(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		conns := map[int]*conn{}
		work := func() *client {
			c := l.dial(t)
			go c.send(strings.Repeat("*1\r\n$4\r\nPING\r\n", 50_000))
			c.want(strings.Repeat("+PONG\r\n", 50_000))
			c.send("*2\r\n$4\r\nECHO\r\n$3\r\na")
			synctest.Wait()
			for _, conn := range s.openConns() {
				conns[int(conn.info.ID)] = conn
			}
			return c
		}
		// What a connection keeps is looked at once it has ended.
		look := func(id int) *conn {
			left := s.Stats().Current - 1
			conns[id].kill()
			synctest.Wait()
			if got := s.Stats().Current; got != left {
				t.Fatalf("%d connections, want %d", got, left)
			}
			return conns[id]
		}
		work()
		if c := look(1); len(c.buf) != bufLarge || c.args == nil {
			t.Errorf("a busy connection reads into %d bytes, want %d, and keeps %d arguments", len(c.buf), bufLarge, cap(c.args))
		}
		work()
		other := work()
		pass(shrinkAfter + time.Second)
		if c := look(2); len(c.buf) != bufSmall || c.out != nil || c.args != nil {
			t.Errorf("a silent connection keeps %d bytes for input, %d for output, %d for arguments", len(c.buf), cap(c.out), cap(c.args))
		}
		other.send("bc\r\n")
		other.want("$3\r\nabc\r\n")
	})
}

// Ten thousand silent connections are woken once each, not again and again.
func TestASilentConnectionIsWokenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, Options{})
		near, far := net.Pipe()
		defer near.Close()
		nc := &reads{Conn: far}
		s.admitConn(nc, nil)
		pass(100 * time.Second)
		if n := nc.count.Load(); n != 2 {
			t.Errorf("%d reads in 100 s of silence, want 2: one is ended to give memory back", n)
		}
	})
}

// reads counts the reads of a connection.
type reads struct {
	net.Conn
	count atomic.Int64
}

func (r *reads) Read(b []byte) (int, error) {
	r.count.Add(1)
	return r.Conn.Read(b)
}
