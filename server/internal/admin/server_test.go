package admin

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/network"
)

// start runs a server on loopback until the test ends.
func start(t *testing.T, node *introspect.Server) *Server {
	t.Helper()
	s, err := Serve(t.Context(), "127.0.0.1:0", nil, node, discard())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	return s
}

// client is an HTTP client that leaves no connections behind.
func client(t *testing.T) *http.Client {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: 20 * time.Second}
}

// do sends a request and reads all of the answer.
func do(t *testing.T, c *http.Client, req *http.Request) (*http.Response, string) {
	t.Helper()
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(body)
}

func request(t *testing.T, s *Server, path string) *http.Request {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.Addr.String()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func TestManyAskAtOnce(t *testing.T) {
	s := start(t, full())
	c := client(t)
	var wg sync.WaitGroup
	var bad atomic.Int64
	for i := range 48 {
		path := []string{"/metrics", "/readyz", "/healthz", "/"}[i%4]
		wg.Go(func() {
			for range 5 {
				resp, err := c.Do(request(t, s, path))
				if err != nil {
					bad.Add(1)
					return
				}
				if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
					bad.Add(1)
				}
				_ = resp.Body.Close()
			}
		})
	}
	wg.Wait()
	if n := bad.Load(); n > 0 {
		t.Errorf("%d requests failed", n)
	}
}

// TestThoseWhoScrapeAtOnceShareOneWalk holds back the first count of the keys:
// who asks meanwhile must not begin another.
func TestThoseWhoScrapeAtOnceShareOneWalk(t *testing.T) {
	var walks atomic.Int64
	begun, release := make(chan struct{}), make(chan struct{})
	f, count := full(), full().Keyspace
	f.Keyspace = func() engine.Stats {
		if walks.Add(1) == 1 {
			close(begun)
			<-release
		}
		return count()
	}
	l, err := network.ListenTCP(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	counted := &countingListener{Listener: l}
	s := serve(counted, f, discard())
	defer s.Shutdown(t.Context())
	c := client(t)
	var wg sync.WaitGroup
	scrape := func() {
		resp, err := c.Do(request(t, s, "/metrics"))
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
	}
	wg.Go(scrape)
	<-begun
	for range 5 {
		wg.Go(scrape)
	}
	until(t, "all are connected", func() bool { return counted.accepted.Load() >= 6 })
	close(release)
	wg.Wait()
	// One that was connected, but whose request came after the first was
	// answered, walks again.
	if n := walks.Load(); n > 3 {
		t.Errorf("6 that ask at once made %d walks over the keys", n)
	}
}

// countingListener counts the connections that were accepted.
type countingListener struct {
	net.Listener
	accepted atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	l.accepted.Add(1)
	return c, err
}

// until waits for a condition.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	end := time.After(20 * time.Second)
	for !ok() {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// TestSilentConnectionsKeepNobodyOut has more clients say nothing than can be connected.
func TestSilentConnectionsKeepNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		s := serve(l, full(), discard())
		var closed atomic.Int64
		for range 2 * MaxConns {
			c := l.dial()
			go func() {
				_, _ = io.Copy(io.Discard, c)
				closed.Add(1)
			}()
		}
		c := l.dial()
		_, _ = io.WriteString(c, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
		if answer, err := io.ReadAll(c); err != nil || !strings.Contains(string(answer), "200 OK") {
			t.Errorf("%q, %v", answer, err)
		}
		synctest.Wait()
		if n := closed.Load(); n != MaxConns+1 {
			t.Errorf("%d silent connections were closed at once, want %d", n, MaxConns+1)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestNoConnectionIsKept: silent connections must not hold the places that others wait for.
func TestNoConnectionIsKept(t *testing.T) {
	s := start(t, full())
	if resp, _ := do(t, client(t), request(t, s, "/healthz")); !resp.Close {
		t.Error("a connection is kept after its answer")
	}
}

func TestShutdownWaitsForAnswers(t *testing.T) {
	begun, release := make(chan struct{}), make(chan struct{})
	f := full()
	f.Keyspace = func() engine.Stats { close(begun); <-release; return engine.Stats{} }
	s := start(t, f)
	status := make(chan int, 1)
	go func() {
		resp, err := client(t).Do(request(t, s, "/metrics"))
		if err != nil {
			status <- 0
			return
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		status <- resp.StatusCode
	}()
	<-begun
	ended := make(chan error, 1)
	go func() { ended <- s.Shutdown(context.Background()) }()
	until(t, "nobody new is accepted", func() bool {
		c, err := net.Dial("tcp", s.Addr.String())
		if err == nil {
			_ = c.Close()
		}
		return err != nil
	})
	select {
	case <-ended:
		t.Fatal("Shutdown did not wait for the answer")
	default:
	}
	close(release)
	if got := <-status; got != http.StatusOK {
		t.Errorf("the answer that was being made was cut off: status %d", got)
	}
	if err := <-ended; err != nil {
		t.Errorf("Shutdown: %v", err)
	}
}

func TestShutdownCutsOffWhenTimeIsUp(t *testing.T) {
	begun, release := make(chan struct{}), make(chan struct{})
	f := full()
	f.Keyspace = func() engine.Stats { close(begun); <-release; return engine.Stats{} }
	s := start(t, f)
	failed := make(chan error, 1)
	go func() {
		resp, err := client(t).Do(request(t, s, "/metrics"))
		if err == nil {
			_ = resp.Body.Close()
		}
		failed <- err
	}()
	<-begun
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Shutdown: %v", err)
	}
	if err := <-failed; err == nil || os.IsTimeout(err) {
		t.Errorf("the connection was not cut off: %v", err)
	}
	close(release)
}

func TestServeSaysWhyItCannotListen(t *testing.T) {
	first := start(t, full())
	_, err := Serve(t.Context(), first.Addr.String(), nil, full(), discard())
	var op *net.OpError
	if !errors.Is(err, syscall.EADDRINUSE) || !errors.As(err, &op) || op.Op != "listen" {
		t.Errorf("a port that is taken: %v", err)
	}
}

// slowToEnd is a listener whose Accept goes on for a second after Close.
type slowToEnd struct{ *pipeListener }

func (l slowToEnd) Accept() (net.Conn, error) {
	c, err := l.pipeListener.Accept()
	if err != nil {
		<-time.After(time.Second)
	}
	return c, err
}

func TestShutdownWaitsForItsGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(slowToEnd{newPipeListener()}, full(), discard())
		synctest.Wait()
		begun := time.Now()
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		if time.Since(begun) < time.Second {
			t.Error("something of the server runs after Shutdown")
		}
	})
}

// TestShutdownRightAfterStartClosesTheListener: net/http has not yet seen the
// listener then, and does not wait for it.
func TestShutdownRightAfterStartClosesTheListener(t *testing.T) {
	for range 50 {
		l := newPipeListener()
		s := serve(l, full(), discard())
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		select {
		case <-l.done:
		default:
			t.Fatal("the listener is open after Shutdown")
		}
	}
}

// syncBuffer is a log that several goroutines write.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func TestAListenerThatFailsIsLogged(t *testing.T) {
	var log syncBuffer
	l := &failing{newPipeListener(), errors.New("the socket is gone")}
	s := serve(l, full(), slog.New(slog.NewTextHandler(&log, nil)))
	<-s.ended
	if text := log.String(); !strings.Contains(text, "level=ERROR") || !strings.Contains(text, "the socket is gone") {
		t.Errorf("the log: %q", text)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

// pipeListener is a listener in memory, so that virtual time reaches its
// connections.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

func (l *pipeListener) dial() net.Conn {
	ours, theirs := net.Pipe()
	l.conns <- theirs
	return ours
}

// TestSlowClientsAreCutOff measures in virtual time how long a client can hold
// a connection.
func TestSlowClientsAreCutOff(t *testing.T) {
	for _, tc := range []struct {
		name string
		run  func(c net.Conn) // returns when the server has closed the connection
		want time.Duration
	}{
		{"says nothing", func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }, headerTimeout},
		{"does not end its headers", func(c net.Conn) {
			_, _ = io.WriteString(c, "GET /metrics HTTP/1.1\r\n")
			go func() { _, _ = io.Copy(io.Discard, c) }()
			for {
				if _, err := io.WriteString(c, "x: y\r\n"); err != nil {
					return
				}
				<-time.After(time.Second)
			}
		}, headerTimeout},
		{"does not read", func(c net.Conn) {
			_, _ = io.WriteString(c, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
			<-time.After(writeTimeout + time.Second)
			if n, err := io.Copy(io.Discard, c); n > 8<<10 || err != nil {
				<-time.After(time.Hour) // it was served after all
			}
		}, writeTimeout + time.Second},
		{"is silent after a request", func(c net.Conn) {
			_, _ = io.WriteString(c, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		}, 0},
		{"sends no body", func(c net.Conn) {
			_, _ = io.WriteString(c, "GET /healthz HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		}, readTimeout},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newPipeListener()
				s := serve(l, full(), discard())
				c := l.dial()
				begun := time.Now()
				tc.run(c)
				if took := time.Since(begun); took < tc.want-time.Second || took > tc.want+2*time.Second {
					t.Errorf("it held the connection for %v, want about %v", took, tc.want)
				}
				_ = c.Close()
				synctest.Wait()
				if err := s.Shutdown(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestLargeHeadersAreRefused(t *testing.T) {
	s := start(t, full())
	c, err := net.Dial("tcp", s.Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	go func() {
		_, _ = io.WriteString(c, "GET /metrics HTTP/1.1\r\nHost: x\r\nX: "+strings.Repeat("x", 2*maxHeader)+"\r\n\r\n")
	}()
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil || !strings.Contains(line, " 431 ") {
		t.Errorf("headers of %d bytes: %q, %v", 2*maxHeader, line, err)
	}
}

// failing is a listener without a connection to give.
type failing struct {
	*pipeListener
	err error
}

func (f *failing) Accept() (net.Conn, error) { return nil, f.err }
