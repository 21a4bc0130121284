package httpapi

import (
	"bufio"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener in memory, so that virtual time reaches its connections.
type pipes struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newPipes() *pipes { return &pipes{conns: make(chan net.Conn), done: make(chan struct{})} }

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipes) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

func (l *pipes) dial() net.Conn {
	ours, theirs := net.Pipe()
	l.conns <- theirs
	return ours
}

// TestSlowClientsAreCutOff measures in virtual time how long a client can hold a connection.
func TestSlowClientsAreCutOff(t *testing.T) {
	drip := func(c net.Conn, begin, more string) {
		go func() { _, _ = io.Copy(io.Discard, c) }()
		_, err := io.WriteString(c, begin)
		for err == nil {
			<-time.After(time.Second)
			_, err = io.WriteString(c, more)
		}
	}
	for _, tc := range []struct {
		name string
		run  func(c net.Conn) // returns when the server has closed the connection
		want time.Duration
	}{
		{"says nothing", func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }, readTimeout},
		{"does not end its headers", func(c net.Conn) { drip(c, "GET /limit/api/k HTTP/1.1\r\n", "x: y\r\n") }, readTimeout},
		{"does not end its body", func(c net.Conn) {
			drip(c, "POST /v1/check HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n", "1\r\n \r\n")
		}, readTimeout},
		{"is silent after a request", func(c net.Conn) {
			_, _ = io.WriteString(c, "GET /limit/api/k HTTP/1.1\r\nHost: localhost\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		}, idleTimeout},
		{"has no token", func(c net.Conn) {
			_, _ = io.WriteString(c, "GET /limit/api/k HTTP/1.1\r\nHost: localhost\r\nX-Stint-Token: x\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		}, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHandler(t, "api 3 1/s")
				if tc.want == 0 {
					h.Token.Set([]byte("secret"))
				}
				l := newPipes()
				s := serve(l, nil, h, slog.New(slog.DiscardHandler))
				c := l.dial()
				begun := time.Now()
				tc.run(c)
				if took := time.Since(begun); took < tc.want-time.Second || took > tc.want+2*time.Second {
					t.Errorf("it held the connection for %v, want about %v", took, tc.want)
				}
				synctest.Wait()
				want := int64(0)
				if strings.HasPrefix(tc.name, "does not end") {
					want = 1
				}
				if got := maps.Collect(h.Asker.Wiring.All())["timeout"]; got != want {
					t.Errorf("%d timeouts are counted, want %d", got, want)
				}
				_ = c.Close()
				if err := s.Shutdown(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestAPanicCutsOffOneRequest, and the log says where it was.
func TestAPanicCutsOffOneRequest(t *testing.T) {
	h := newHandler(t)
	var log strings.Builder
	h.Log = slog.New(slog.NewTextHandler(&log, nil))
	h.Envoy = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("a fault") })
	defer func() {
		if v := recover(); v != http.ErrAbortHandler || !strings.Contains(log.String(), "a fault") || !strings.Contains(log.String(), "server_test.go") {
			t.Errorf("%v, %s", v, log.String())
		}
	}()
	h.ask("POST " + EnvoyPath)
}

func TestLargeHeadersAreRefused(t *testing.T) {
	s, err := Serve(t.Context(), "127.0.0.1:0", nil, newHandler(t), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", s.Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	go func() {
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\nX: "+strings.Repeat("x", 2*maxHeader)+"\r\n\r\n")
	}()
	if line, err := bufio.NewReader(c).ReadString('\n'); err != nil || !strings.Contains(line, " 431 ") {
		t.Errorf("%q, %v", line, err)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}
