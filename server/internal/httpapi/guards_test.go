package httpapi

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// guardedPort is a server in virtual time whose /healthcheck calls a function of the test.
type guardedPort struct {
	*Server
	t        *testing.T
	handler  *Handler
	listener *pipes
	log      strings.Builder
	opening  string // the first request of each connection, which chooses the path
	probe    func()
}

func onBothPaths(t *testing.T, test func(t *testing.T, p *guardedPort)) {
	for name, opening := range map[string]string{"fast path": head("GET /limit/api/k"), "net/http": head("GET /")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &guardedPort{t: t, handler: newHandler(t, "api 99 1/s"), listener: newPipes(), opening: opening, probe: func() {}}
				p.handler.Log = slog.New(slog.NewTextHandler(&p.log, nil))
				p.handler.NotServing = func() string {
					p.probe()
					return ""
				}
				p.Server = serve(p.listener, nil, p.handler, slog.New(slog.DiscardHandler))
				test(t, p)
				if err := p.Shutdown(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// dial returns an idle connection on the path under test.
func (p *guardedPort) dial() net.Conn {
	c := p.listener.dial()
	_, _ = io.WriteString(c, p.opening)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		p.t.Fatal(resp, err)
	}
	_ = resp.Body.Close()
	synctest.Wait()
	return c
}

// dialBusy returns a connection whose request is in flight until release is called.
func (p *guardedPort) dialBusy() (c net.Conn, release func()) {
	released := make(chan struct{})
	c = p.dial()
	p.probe = func() { <-released }
	_, _ = io.WriteString(c, head("GET /healthcheck"))
	synctest.Wait()
	return c, func() { close(released) }
}

// wantClosedNow returns the rest of c's input, which must end without a wait.
func wantClosedNow(t *testing.T, c net.Conn) string {
	t.Helper()
	start := time.Now()
	rest, _ := io.ReadAll(c)
	if waited := time.Since(start); waited > 0 {
		t.Errorf("the connection stayed open for %v", waited)
	}
	return string(rest)
}

func TestShutdownAwaitsRequestsInFlight(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		idle, halfHead := p.dial(), p.dial()
		_, _ = io.WriteString(halfHead, "GET /check HTTP/1.1\r\n")
		busy, release := p.dialBusy()
		stopped := make(chan error, 1)
		go func() { stopped <- p.Shutdown(t.Context()) }()
		wantClosedNow(t, idle)
		wantClosedNow(t, halfHead)
		<-time.After(3 * time.Second)
		if len(stopped) > 0 {
			t.Error("Shutdown has returned with a request in flight")
		}
		release()
		if got := wantClosedNow(t, busy); !strings.Contains(got, "\r\nConnection: close\r\n") || !strings.HasSuffix(got, "OK") {
			t.Errorf("the last response: %q", got)
		}
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}

func TestShutdownAbortsRequestsAtItsDeadline(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		busy, release := p.dialBusy()
		defer release()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Shutdown: %v", err)
		}
		if got := wantClosedNow(t, busy); got != "" {
			t.Errorf("an aborted request got %q", got)
		}
	})
}

func TestShutdownNeedsNoTimeForIdleConnections(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		idle := p.dial()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := p.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		wantClosedNow(t, idle)
	})
}

func TestOnlyIdleConnectionsMakeRoom(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		idle, fresh := p.dial(), p.listener.dial()
		busy, release := p.dialBusy()
		p.http.CloseIdle()
		wantClosedNow(t, idle)
		release()
		_, _ = io.WriteString(fresh, p.opening)
		for _, c := range []net.Conn{busy, fresh} {
			if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || resp.Close {
				t.Errorf("%v, %v", resp, err)
			}
		}
	})
}

func TestAStalledReaderIsCutOff(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		c := p.dial()
		<-time.After(time.Minute)
		start := time.Now()
		for err := error(nil); err == nil; {
			_, err = io.WriteString(c, head("GET /healthcheck"))
		}
		if took := time.Since(start); took != writeTimeout {
			t.Errorf("the connection stayed open for %v, want %v", took, writeTimeout)
		}
		if got := maps.Collect(p.handler.Asker.Wiring.All())["timeout"]; got != 1 {
			t.Errorf("%d timeouts are counted, want 1", got)
		}
	})
}

// TLS confirms a key update with a write on the idle connection. Go's client cannot request a key update, so the test
// makes that write itself.
func TestAnIdleConnectionHasNoWriteDeadline(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		client, accepted := net.Pipe()
		p.listener.conns <- accepted
		go func() { _, _ = io.Copy(io.Discard, client) }()
		_, _ = io.WriteString(client, p.opening)
		<-time.After(2 * writeTimeout)
		if _, err := io.WriteString(accepted, "key update"); err != nil {
			t.Error(err)
		}
	})
}

func TestAPanicEndsOneConnection(t *testing.T) {
	onBothPaths(t, func(t *testing.T, p *guardedPort) {
		c := p.dial()
		p.probe = func() { panic("a fault") }
		_, _ = io.WriteString(c, head("GET /healthcheck"))
		if got := wantClosedNow(t, c); got != "" {
			t.Errorf("the response: %q", got)
		}
		if log := p.log.String(); strings.Count(log, "a fault") != 1 || !strings.Contains(log, "guards_test.go") {
			t.Errorf("the log: %s", log)
		}
		p.dial()
	})
}

// exhaustedOnce fails its first Accept as a process without a free file descriptor does.
type exhaustedOnce struct {
	net.Listener
	failed bool
}

func (l *exhaustedOnce) Accept() (net.Conn, error) {
	if l.failed {
		return l.Listener.Accept()
	}
	l.failed = true
	return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
}

func TestThePortOutlastsALackOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipes()
		s := serve(&exhaustedOnce{Listener: l}, nil, newHandler(t), slog.New(slog.DiscardHandler))
		if got, _ := converse(l.dialDuplex(t), head("GET /healthcheck")+halfClose); !strings.HasSuffix(got, "OK") {
			t.Errorf("the response: %q", got)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
