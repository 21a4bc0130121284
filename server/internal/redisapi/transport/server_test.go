package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestMoreClientsThanAllowedAreTurnedAwayWithASentence(t *testing.T) {
	s := newServer(t, Options{MaxClients: 2})
	addr := onLoopback(t, s)
	first, second := dial(t, addr), dial(t, addr)
	first.ping()
	second.ping()
	c := dial(t, addr)
	c.send("PING\r\n") // what it has sent must not cost it the answer
	if got := c.end(); got != "-ERR max number of clients reached\r\n" {
		t.Errorf("the third client gets %q", got)
	}
	_ = first.Close()
	testnet.Eventually(t, "the first one has left", func() bool { return s.Stats().Current == 1 })
	dial(t, addr).ping()
	s.SetMaxClients(3)
	dial(t, addr).ping()
	if got := dial(t, addr).end(); got != "-ERR max number of clients reached\r\n" {
		t.Errorf("the fourth client gets %q", got)
	}
	s.SetMaxClients(-1)
	dial(t, addr).ping()
	second.ping()
	if st := s.Stats(); st.Rejected != 2 || st.Accepted != 5 || st.Current != 4 {
		t.Errorf("%d turned away, %d let in, %d now; want 2, 5, 4", st.Rejected, st.Accepted, st.Current)
	}
}

func TestWhomAdmitRefusesIsToldWhy(t *testing.T) {
	var deny sync.Map
	s := newServer(t, Options{Admit: func(nc net.Conn) string {
		if _, ok := deny.Load("all"); ok {
			return "DENIED set a password"
		}
		return ""
	}})
	addr := onLoopback(t, s)
	dial(t, addr).ping()
	deny.Store("all", true)
	if got := dial(t, addr).end(); got != "-DENIED set a password\r\n" {
		t.Errorf("refused with %q", got)
	}
	if got := s.Stats().Rejected; got != 1 {
		t.Errorf("%d turned away, want 1", got)
	}
}

func TestSessionsKnowTheirConnection(t *testing.T) {
	infos := make(chan ConnInfo, 2)
	s := newServer(t, Options{NewSession: func(info ConnInfo) Session {
		infos <- info
		return &toy{open: true}
	}})
	addr := onLoopback(t, s)
	c := dial(t, addr)
	info := <-infos
	if info.ID != 1 || info.Unix || info.Local.String() != addr || info.Remote.String() != c.LocalAddr().String() {
		t.Errorf("the session is told %+v", info)
	}
	d := dial(t, addr)
	d.ping()
	second := <-infos
	if !s.Kill(1) || s.Kill(7) {
		t.Error("kill: want true for a connection, false for none")
	}
	if got := c.end(); got != "" {
		t.Errorf("a killed connection gets %q", got)
	}
	d.ping()
	s.Kill(second.ID)
	s.Kill(second.ID)
	d.end()
}

func TestShutdownFinishesWhatHasArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hold := make(chan struct{})
		s := newServer(t, Options{NewSession: func(ConnInfo) Session { return &toy{open: true, hold: hold} }})
		l := newPipes()
		served := make(chan error, 1)
		go func() { served <- s.Serve(l) }()
		idle, busy := l.dial(t), l.dial(t)
		idle.ping()
		busy.send("PING\r\nWAIT\r\nPING\r\n")
		synctest.Wait()
		stopped := make(chan error, 1)
		go func() { stopped <- s.Shutdown(t.Context()) }()
		if got := idle.end(); got != "" {
			t.Errorf("the idle connection gets %q", got)
		}
		if err := <-served; err != nil {
			t.Errorf("serve returns %v, want nothing", err)
		}
		synctest.Wait()
		select {
		case <-stopped:
			t.Fatal("stopped while a command is decided")
		default:
		}
		close(hold)
		if got := busy.end(); got != "+PONG\r\n+OK\r\n+PONG\r\n" {
			t.Errorf("the busy connection gets %q", got)
		}
		if err := <-stopped; err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if err := s.Serve(newPipes()); !errors.Is(err, ErrStopped) {
			t.Errorf("serve after shutdown returns %v, want ErrStopped", err)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Errorf("second shutdown: %v", err)
		}
	})
}

func TestShutdownEndsByForceWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, Options{})
		l := newPipes()
		go s.Serve(l)
		l.dial(t).send("BIG 1000\r\n") // and its reply is never read
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		if err := s.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("shutdown returns %v, want the context's error", err)
		}
		if took := time.Since(start); took != 3*time.Second {
			t.Errorf("shutdown took %v, want 3 s", took)
		}
		if got := s.Stats().Current; got != 0 {
			t.Errorf("%d connections are left", got)
		}
	})
}

func TestShutdownDoesNotWaitForADecisionThatNeverComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hold := make(chan struct{})
		s := newServer(t, Options{NewSession: func(ConnInfo) Session { return &toy{open: true, hold: hold} }})
		l := newPipes()
		go s.Serve(l)
		l.dial(t).send("WAIT\r\n")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		err := s.Shutdown(ctx)
		if err == nil || !strings.Contains(err.Error(), "1 connections are still blocked") {
			t.Errorf("shutdown returns %v, want how many still wait", err)
		}
		if took := time.Since(start); took != 3*time.Second+graceAfterForce {
			t.Errorf("shutdown took %v", took)
		}
		close(hold)
	})
}

func TestConnectionsComingDuringShutdownAreClosed(t *testing.T) {
	s := newServer(t, Options{NewSession: func(ConnInfo) Session {
		t.Error("it gets a session")
		return &toy{}
	}})
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	near, far := net.Pipe()
	s.admitConn(far, nil)
	if _, err := near.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("reading gives %v, want the end", err)
	}
}

// TestAStopLosesNoReply fails when a client that reads, and never stops
// sending, misses replies to what was decided before the stop.
func TestAStopLosesNoReply(t *testing.T) {
	s := New(Options{NewSession: func(ConnInfo) Session { return new(count) }, Loops: present.loops})
	s.initialRounds, s.minBackoff = present.stay, present.stay
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if present.tls {
		l = &tlsListener{l, newAuthority(t).load(nil)}
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	var replies atomic.Int64
	stopping := make(chan struct{})
	var clients sync.WaitGroup
	for range 4 {
		c := dial(t, l.Addr().String())
		clients.Go(func() {
			batch := bytes.Repeat([]byte("PING\r\n"), 5000)
			for {
				if _, err := c.Write(batch); err != nil {
					return
				}
			}
		})
		clients.Go(func() {
			defer c.Close()
			<-stopping // much is on its way by then
			buf := make([]byte, 64<<10)
			for {
				n, err := c.Read(buf)
				replies.Add(int64(bytes.Count(buf[:n], []byte("\n"))))
				if err != nil {
					return
				}
			}
		})
	}
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for s.Stats().Commands < 100_000 {
		<-poll.C
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	close(stopping)
	if err := s.Shutdown(ctx); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
	clients.Wait()
	if got, want := replies.Load(), int64(s.Stats().Commands); got != want {
		t.Errorf("%d replies to %d commands", got, want)
	}
}

// count replies a line to each command.
type count struct{ n int }

func (c *count) Command([][]byte, bool) bool { c.n++; return true }
func (c *count) Flush(out []byte, _ bool) ([]byte, bool, error) {
	for ; c.n > 0; c.n-- {
		out = append(out, "+PONG\r\n"...)
	}
	return out, false, nil
}
func (*count) Authenticated() bool                { return true }
func (*count) Messages(out []byte) ([]byte, bool) { return out, false }
func (*count) Closed()                            {}

// failing is a listener without file descriptors to spare.
type failing struct {
	pipes
	times []time.Time
	left  int
}

func (l *failing) Accept() (net.Conn, error) {
	l.times = append(l.times, time.Now())
	if l.left > 0 {
		l.left--
		return nil, errors.New("too many open files")
	}
	return l.pipes.Accept()
}

func TestFailedAcceptsPauseLongerAndLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, Options{})
		l := &failing{pipes: *newPipes(), left: 12}
		go s.Serve(l)
		pass(time.Minute)
		want := []time.Duration{5, 10, 20, 40, 80, 160, 320, 640, 1000, 1000, 1000, 1000}
		if len(l.times) != len(want)+1 {
			t.Fatalf("%d accepts, want %d", len(l.times), len(want)+1)
		}
		for i, ms := range want {
			if got := l.times[i+1].Sub(l.times[i]); got != ms*time.Millisecond {
				t.Errorf("pause %d is %v, want %v", i+1, got, ms*time.Millisecond)
			}
		}
		l.dial(t).ping()
		synctest.Wait()
		l.left = 1
		l.dial(t).ping()
		pass(time.Second)
		n := len(l.times)
		if got := l.times[n-1].Sub(l.times[n-2]); got != pauseMin {
			t.Errorf("the pause after a success is %v, want %v again", got, pauseMin)
		}
		if got := s.Stats().AcceptErrors; got != 13 {
			t.Errorf("%d failed accepts counted, want 13", got)
		}
	})
}

func TestShutdownEndsAPauseOfAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, Options{})
		served := make(chan error, 1)
		go func() { served <- s.Serve(&failing{pipes: *newPipes(), left: 1 << 30}) }()
		pass(time.Minute)
		start := time.Now()
		if err := s.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("shutdown waits %v for the next try", took)
		}
		if err := <-served; err != nil {
			t.Errorf("serve returns %v, want nothing", err)
		}
	})
}
